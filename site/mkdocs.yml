# Settings for Zensical, which makes the web site. pages.py writes the pages, and adds the navigation to this file.
site_name: Aspen
site_description: One program for keys, messages, secrets, files, jobs and git
edit_uri: ""
docs_dir: pages
site_dir: html
# Links to files, so that the site also works from a bucket.
use_directory_urls: false

theme:
  # No fonts from other sites.
  font: false
  features: [content.code.copy, navigation.footer, navigation.prune, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [python]
          options:
            docstring_style: null
            allow_inspection: false
            inherited_members: true
            show_bases: false
            show_source: false
            show_signature_annotations: true
            show_root_toc_entry: false

markdown_extensions:
  - tables
  - mdx_truly_sane_lists
  - toc: { permalink: true, toc_depth: 2 }
  - pymdownx.superfences:
      custom_fences:
        - { name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format "" }
