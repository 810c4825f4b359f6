name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    name: npm run ${{ matrix.script }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        script: ["test:all", coverage]
    env:
      CHROMIUM: /usr/bin/google-chrome
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      - run: npm ci
      - run: sudo --preserve-env=CHROMIUM bash .ci/install-tools
      - run: sudo apt-get install -y -qq redis-server faketime
      - run: sudo --preserve-env=CI,CHROMIUM env "PATH=$PATH" npm run ${{ matrix.script }}
