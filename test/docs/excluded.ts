/**
 * Commands and snippets in the docs that the page tests don't run, each with a reason. `what` is a prefix of the command, or of a code
 * block's first line. A stale entry fails the tests.
 */

/** A command or code block that isn't run. */
export interface Exclusion {
  readonly page: string;
  readonly what: string;
  readonly why: string;
}

/** Every exclusion. */
export const excluded: readonly Exclusion[] = [
  { page: "README.md", what: "npm ci && npm start", why: "run in a fresh clone by test/registry/first-commands" },
  { page: "README.md", what: "npm ci && npm test", why: "run in a fresh clone by test/registry/first-commands" },
  ...["npm init -y", "npm install ../kron", "node app.mjs &", "kill -9 $!", "npx kron "].map((prefix) => ({
    page: "docs/quickstart.md",
    what: prefix,
    why: "run in a single shell session, with background jobs, by test/docs/quick-start.ts",
  })),
  ...[
    { page: "docs/operations/troubleshooting.md", what: "kron " },
    { page: "docs/operations/production.md", what: "kron " },
    { page: "docs/operations/cluster-runbooks.md", what: "kron " },
  ].map((exclusion) => ({ ...exclusion, why: "run in the block's scenario by scenarios.integration.test.ts" })),
  { page: "docs/migrate/crontab.md", what: "crontab -l >", why: "would delete the crontab of whoever runs the tests" },
  {
    page: "docs/guide/cli.md",
    what: "source <(kron completion",
    why: "requires bash or zsh; covered by the completion tests",
  },
  {
    page: "docs/guide/json-output.md",
    what: "kron ",
    why: "requires jq; its input is checked by test/docs/json.integration.test.ts",
  },
  {
    page: "docs/operations/server.md",
    what: "kron server start --http 0.0.0.0",
    why: "would listen on all interfaces; TLS is covered by test/bin/server/server.integration.test.ts",
  },
  ...[
    {
      what: "const kron = new Kron({ store",
      why: "requires a database; covered by test/postgres/store.integration.test.ts",
    },
    { what: "docker run", why: "requires Docker" },
    { what: "kron --store", why: "requires a database; covered by test/postgres/commands.integration.test.ts" },
  ].map((exclusion) => ({ ...exclusion, page: "docs/operations/postgres.md" })),
  {
    page: "docs/guide/recipes.md",
    what: "import { createServer }",
    why: "requires a database; covered by test/postgres/recipes.integration.test.ts",
  },
  {
    page: "docs/operations/tui.md",
    what: "kron tui",
    why: "requires a terminal; covered by test/tui/tui.integration.test.ts",
  },
];
