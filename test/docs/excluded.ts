/**
 * The only commands and snippets of the documents that no test runs, each with the reason. `what` is the beginning of a
 * command, or the first line of a block of code. An entry that fits nothing any more fails.
 */

/** A command or a block of code of a page that is not run. */
export interface Exclusion {
  readonly page: string;
  readonly what: string;
  readonly why: string;
}

/** All of them. */
export const excluded: readonly Exclusion[] = [
  { page: "README.md", what: "npm ci && npm start", why: "typed into a fresh clone by test/registry/first-commands" },
  { page: "README.md", what: "npm ci && npm test", why: "typed into a fresh clone by test/registry/first-commands" },
  ...["npm init -y", "npm install ../kron", "node app.mjs &", "kill -9 $!", "npx kron "].map((what) => ({
    page: "README.md",
    what,
    why: "typed into one shell, with its jobs, by test/docs/five-minutes.ts",
  })),
  ...[
    { page: "docs/operations/troubleshooting.md", what: "kron " },
    { page: "docs/operations/production.md", what: "kron " },
    { page: "docs/operations/cluster-runbooks.md", what: "kron " },
  ].map((one) => ({ ...one, why: "run in the situation that its block names, by scenes.integration.test.ts" })),
  { page: "docs/migrate/crontab.md", what: "crontab -l >", why: "would remove the crontab of whoever runs the tests" },
  {
    page: "docs/guide/cli.md",
    what: "kron import crontab /etc/crontab",
    why: "runs commands as other users, which needs root",
  },
  {
    page: "docs/guide/cli.md",
    what: "source <(kron completion",
    why: "is for bash and zsh, in which test/bin/completion tries the scripts",
  },
  {
    page: "docs/guide/json-output.md",
    what: "kron ",
    why: "needs jq; what it is given is compared by test/docs/json.integration.test.ts",
  },
  {
    page: "docs/operations/server.md",
    what: "kron server start --http 0.0.0.0",
    why: "would listen to the network; test/bin/server/server.integration.test.ts has a server with a certificate",
  },
  ...[
    { what: "const kron = new Kron({ store", why: "needs a database; test/postgres/store.integration.test.ts has one" },
    { what: "docker run", why: "needs Docker" },
    { what: "kron --store", why: "needs a database; test/postgres/commands.integration.test.ts has one" },
  ].map((one) => ({ ...one, page: "docs/operations/postgres.md" })),
  {
    page: "docs/guide/recipes.md",
    what: "import { createServer }",
    why: "needs a database; test/postgres/recipes.integration.test.ts has one",
  },
  {
    page: "docs/operations/tui.md",
    what: "kron tui",
    why: "needs a terminal; test/tui/tui.integration.test.ts has one",
  },
];
