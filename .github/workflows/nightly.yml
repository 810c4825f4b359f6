name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: echo "jobs=$(bash .ci/nightly | jq -Rnc '[inputs]')" >> "$GITHUB_OUTPUT"

  run:
    needs: list
    name: ${{ matrix.job }}${{ matrix.postgres && format(' on PostgreSQL {0}', matrix.postgres) || '' }}
    runs-on: ubuntu-latest
    # Coverage needs both of its tiers in one run.
    timeout-minutes: ${{ matrix.job == 'coverage' && 180 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
        postgres: [""]
        include:
          - { job: integration-1, postgres: 18 }
          - { job: integration-2, postgres: 18 }
          - { job: integration-3, postgres: 18 }
    env:
      CHROMIUM: /usr/bin/google-chrome
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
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
      - run: sudo --preserve-env=CI,CHROMIUM env "PATH=$PATH" npm run nightly -- ${{ matrix.job }}
