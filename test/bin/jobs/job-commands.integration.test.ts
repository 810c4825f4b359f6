/** What `kron job` selects, and when it asks first. */

import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { ExitCode } from "../../../bin/exit-codes.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { hasTmux, Terminal } from "../../tui/tmux.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("kron job");

let location: readonly string[] = [];
const run = (line: string) => kron([...line.split(" "), ...location]);
const json = (line: string) => kronJson([...line.split(" "), ...location]);
const idsOf = (items: unknown) => (items as { id: string }[]).map(({ id }) => id).sort();
const scheduledIds = () => idsOf(json("job list --state scheduled --all-tenants").jobs);

async function createJobs() {
  const dataDir = join(scratchDirectory(), "data");
  location = ["--data-dir", dataDir];

  const app = new Kron({ dataDir, logger: quiet });
  app.task("digest", () => undefined);
  await app.start();
  await app.schedule("weekly", { task: "digest", every: "7d" });
  for (const id of ["a", "b"]) await app.enqueue("digest", { to: id }, { id, after: "1h" });
  await app.tenant("acme").enqueue("digest", null, { id: "theirs", after: "1h" });
  await app.shutdown();
}

test("a change leaves recurring timers and other tenants alone", async () => {
  await createJobs();
  equal(idsOf(json("job cancel --task digest").items), ["a", "b"]);
  is(run("job cancel weekly").exitCode, ExitCode.NOT_FOUND);
  match(run("job status weekly").stdout, /status: +scheduled/);
  equal(scheduledIds(), ["theirs"]);

  is(json("job pause acme␟theirs").changedCount, 1);
  is(json("job cancel theirs --tenant acme").changedCount, 1);
  match(run("job show theirs --tenant acme").stdout, /status: +cancelled/);
});

test("count prints a total, or a table that keeps tenants apart", async () => {
  await createJobs();
  is(run("job count --state scheduled").stdout, "2\n");
  match(run("job count --by task --all-tenants").stdout, /^JOBS +TASK +TENANT\n +2 +digest +-\n +1 +digest +acme\n$/);

  const { count, items, omittedCount } = json("job count --by group --all-tenants --limit 1");
  equal([count, items, omittedCount], [3, [{ key: null, count: 2 }], 1]);
  for (const flags of ["--by payload", "--limit 5"]) is(run(`job count ${flags}`).exitCode, ExitCode.USAGE);
});

test("status prints a job's pipeline as a tree", async () => {
  await createJobs();
  json("enqueue digest --id merge --depends-on a");
  json("enqueue digest --id publish --depends-on merge");
  match(
    run("job status a").stdout,
    /pipeline:\n +scheduled +a \(this job\)\n +blocked {4}\S merge\n +blocked {6}\S publish\n/,
  );
});

test("list applies its limit to the timers too", async () => {
  await createJobs();
  for (const id of ["x", "y"]) json(`timer add ${id} --every 1d --task digest`);

  const { stdout, stderr } = run("job list -n 2");
  is(stdout.match(/^(weekly|x|y) /gm)?.length, 2);
  match(stderr, "for more timers, run `kron timer list`");
  is(idsOf(json("job list -n 2").timers).length, 2);
  equal(idsOf(json("job list").timers), ["weekly", "x", "y"]);
});

test("list pages through jobs, and starts with the timers unless it's filtered", async () => {
  await createJobs();
  const first = json("job list -n 1");
  const second = json(`job list --cursor ${first.cursor}`);
  equal([first.jobs, second.jobs].map(idsOf), [["b"], ["a"]]);
  is(second.timers, undefined);
  equal(idsOf(first.timers), ["weekly"]);
  equal(idsOf(json("timer list").timers), ["weekly"]);
  is(json("job list --task digest").timers, undefined);
});

test("history and logs take a tenant, and report a missing job", async () => {
  await createJobs();
  for (const verb of ["history", "logs"]) {
    is(run(`job ${verb} theirs --tenant acme`).exitCode, ExitCode.OK);
    const { stdout, stderr } = run(`job ${verb} theirs --json`);
    match(stdout + stderr, "KRON_JOB_NOT_FOUND");
  }
});

test("kron status shows queues and issues while Kron is stopped", async () => {
  await createJobs();
  const { exitCode, stdout } = run("status");
  is(exitCode, ExitCode.OK);
  match(stdout, /^QUEUE .*\ndigest .*critical +Kron isn't running/s);
});

test.skipRest(hasTmux() ? undefined : "tmux is not installed");

async function inTerminal(line: string, interact: (terminal: Terminal) => Promise<unknown>): Promise<void> {
  const terminal = new Terminal([...line.split(" "), ...location]);
  await interact(terminal).finally(() => terminal.close());
}

test("in a terminal, nothing is removed without a yes", async () => {
  await createJobs();
  for (const keys of [["Enter"], ["n", "Enter"], ["C-d"]]) {
    await inTerminal("job remove --all", async (terminal) => {
      await terminal.shows(/Remove 2 jobs\?/);
      terminal.press(...keys);
      await terminal.shows(/exited with 1\b/);
    });
  }
  equal(scheduledIds(), ["a", "b", "theirs"]);

  await inTerminal("job remove --all --yes", (terminal) => terminal.shows(/exited with 0/));
  equal(scheduledIds(), ["theirs"]);
});

test("a confirmation doesn't cover jobs that were enqueued after the question", async () => {
  await createJobs();
  await inTerminal("job cancel --task digest", async (terminal) => {
    await terminal.shows(/Cancel 2 jobs\?/);
    json("enqueue digest --id late --after 1h");
    terminal.press("y", "Enter");
    await terminal.shows(/exited with 0/);
  });
  equal(scheduledIds(), ["late", "theirs"]);
});

test("queue clear asks too, and says how many tenants it covers", async () => {
  await createJobs();
  await inTerminal("queue clear digest --all-tenants", async (terminal) => {
    await terminal.shows(/Cancel 3 jobs .* 1 tenant\?/);
    json("enqueue digest --id late --after 1h");
    terminal.press("y", "Enter");
    await terminal.shows(/exited with 0/);
  });
  equal(scheduledIds(), ["late"]);
});

test.run();
