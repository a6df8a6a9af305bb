name: Bug
description: Something fails, or does not do what the documents say
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Remove tokens, logins, tickets, invitations and recovery keys from all that you paste.
  - type: textarea
    id: steps
    attributes:
      label: What did you do?
      description: The commands or the code, as short as you can make them.
    validations:
      required: true
  - type: textarea
    id: result
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `aspen --version`, and the version of your SDK or client.
    validations:
      required: true
  - type: textarea
    id: cluster
    attributes:
      label: The cluster
      description: Attach the archive from `aspen support-bundle`. It has addresses and names, so read it first.
