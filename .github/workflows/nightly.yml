name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    name: ${{ matrix.script }} on Node.js ${{ matrix.node }}${{ matrix.postgres && format(' and PostgreSQL {0}', matrix.postgres) || '' }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # test:all includes the integration tier.
        include:
          - { script: "test:all", node: 20 }
          - { script: "test:integration", node: 22 }
          - { script: "test:integration", node: 24 }
          - { script: "test:integration", node: 24, postgres: 18 }
          - { script: coverage, node: 20 }
          - { script: power, node: 24 }
    env:
      CHROMIUM: /usr/bin/google-chrome
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm ci
      - run: sudo --preserve-env=CHROMIUM bash .ci/install-tools
      - run: sudo apt-get install -y -qq redis-server faketime
      - name: Install PostgreSQL from its own repository
        if: matrix.postgres
        run: |
          sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
          sudo apt-get install -y -qq postgresql-${{ matrix.postgres }}
          echo /usr/lib/postgresql/${{ matrix.postgres }}/bin >> "$GITHUB_PATH"
      - run: sudo --preserve-env=CI,CHROMIUM env "PATH=$PATH" npm run ${{ matrix.script }}
