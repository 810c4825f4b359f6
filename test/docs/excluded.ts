/**
 * Commands and snippets in the docs that the page tests don't run, each with a reason. `what` is a prefix of the
 * command, or of a code block's first line. A stale entry fails the tests.
 */

/** A command or code block that isn't run. */
export interface Exclusion {
  readonly page: string;
  readonly what: string;
  readonly reason: string;
}

export const excluded: readonly Exclusion[] = [
  { page: "README.md", what: "npm ci && npm start", reason: "run in a fresh clone by test/registry/first-commands" },
  { page: "README.md", what: "npm ci && npm test", reason: "run in a fresh clone by test/registry/first-commands" },
  ...["npm init -y", "npm install ../kron", "node app.mjs &", "kill -9 $!", "npx kron "].map((prefix) => ({
    page: "docs/quickstart.md",
    what: prefix,
    reason: "run in a single shell session, with background jobs, by test/docs/quick-start.ts",
  })),
  ...[
    { page: "docs/operations/troubleshooting.md", what: "kron " },
    { page: "docs/operations/cluster-runbooks.md", what: "kron " },
  ].map((exclusion) => ({ ...exclusion, reason: "run in the block's scenario by scenarios.nightly.test.ts" })),
  ...["kron job show order:7", "kron job retry order:7", "kron job update order:7"].map((what) => ({
    page: "docs/guide/cli.md",
    what,
    reason: "needs a job that died in a step; covered by test/bin/jobs/job-steps.integration.test.ts",
  })),
  {
    page: "docs/guide/three-boards.md",
    what: 'import { kron } from "kron-scheduler";',
    reason: "needs three machines; test/cluster/embedded-app.ts does the same on one",
  },
  {
    page: "docs/operations/cluster.md",
    what: "kron server start --peers",
    reason: "needs three machines; test/cluster/embedded-node.nightly.test.ts starts a server this way",
  },
  {
    page: "docs/migrate/crontab.md",
    what: "crontab -l >",
    reason: "would delete the current user's crontab",
  },
  {
    page: "docs/reference/json-output.md",
    what: "kron ",
    reason: "requires jq; its input is checked by test/docs/json.integration.test.ts",
  },
  {
    page: "docs/operations/server.md",
    what: "kron server start --http 0.0.0.0",
    reason: "would listen on all interfaces; TLS is covered by test/bin/server/server.integration.test.ts",
  },
  ...[
    {
      what: "kron.configure({ store",
      reason: "requires a database; covered by test/postgres/store.nightly.test.ts",
    },
    { what: "docker run", reason: "requires Docker" },
    { what: "kron --store", reason: "requires a database; covered by test/postgres/commands.nightly.test.ts" },
  ].map((exclusion) => ({ ...exclusion, page: "docs/operations/postgres.md" })),
  {
    page: "docs/operations/two-machines.md",
    what: "KRON_STORE=",
    reason: "requires a database and nginx; run by test/docs/two-machines.integration.test.ts",
  },
  {
    page: "docs/guide/web-and-workers.md",
    what: "KRON_STORE=",
    reason: "run by test/docs/examples.integration.test.ts",
  },
  ...["mv ", "npm ", "docker ", "curl ", "kubectl "].map((what) => ({
    page: "docs/operations/containers.md",
    what,
    reason: "requires Docker or Kubernetes; test/registry/deploy.test.ts runs the same files without them",
  })),
  {
    page: "docs/operations/hosting.md",
    what: "kron.configure({ store",
    reason: "requires a database; examples/deploy/app.js does the same",
  },
  {
    page: "docs/operations/platforms.md",
    what: 'import { kron } from "kron-scheduler";',
    reason: "requires Bun; run by test/platforms/tour.ts",
  },
  {
    page: "docs/operations/tui.md",
    what: "kron tui",
    reason: "requires a terminal; covered by test/tui/tui.integration.test.ts",
  },
];
