blank_issues_enabled: true
contact_links:
  - name: Vulnerability
    url: https://github.com/aspen-cluster/aspen/security/advisories/new
    about: Report it in private
