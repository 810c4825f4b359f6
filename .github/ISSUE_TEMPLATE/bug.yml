name: Bug report
description: Kron lost, repeated, or delayed work, crashed, or didn't do what the docs say.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Don't report a vulnerability here. See SECURITY.md instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Tell us what you expected, too. Include the error code, such as `KRON_DIR_LOCKED`, if there is one.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: A short script is best. If a run went wrong, include the output of `kron timer history <id>`.
  - type: dropdown
    id: mode
    attributes:
      label: How do you run Kron?
      options:
        - Embedded in one process
        - Several processes sharing a directory
        - kron supervise
        - kron runtime start
        - PostgreSQL
        - A server with workers
        - A cluster
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Kron, Node.js, and your operating system.
      placeholder: Kron 1.0.0, Node.js 26.1.0, Debian 12 on arm64
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of `kron doctor`
      description: Remove anything private first.
      render: text
