# GitHub, Gitea and Forgejo read this file. All checks are in .ci/run, which also runs on your own machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      # .ci/run installs these itself if it runs as root.
      - name: Install what the tests start
        run: |
          if [ "$(id -u)" != 0 ]; then
            sudo apt-get update -qq
            sudo apt-get install -y -qq --no-install-recommends tmux postgresql pgbouncer
          fi
      - run: bash .ci/run
