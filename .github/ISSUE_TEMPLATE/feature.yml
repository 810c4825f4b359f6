name: Feature request
description: Something you need that Kron can't do, or makes too hard.
labels: [enhancement]
body:
  - type: textarea
    id: goal
    attributes:
      label: What are you trying to do?
      description: Describe the problem before the solution, and how you work around it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What should the API look like?
      description: Sketch the code or command, or point to a scheduler that does it well.
