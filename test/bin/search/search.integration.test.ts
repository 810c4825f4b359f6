import { equal, is, match, not } from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("kron search");

let dataDir = "";
const searchArgs = (...args: string[]): string[] => [
  ...args,
  "--data-dir",
  dataDir,
  "--now",
  "2026-03-23T12:00Z",
  "--tz",
  "UTC",
];
const idsOf = (list: unknown): unknown[] => (list as { timerId: string }[]).map(({ timerId }) => timerId);

test.before(async () => {
  dataDir = scratchDirectory();
  const clock = new VirtualClock(Date.UTC(2026, 2, 1));
  const app = new Kron({ dataDir, clock, logger: quiet });
  app.task<{ customer: number }>("mail", { retry: false }, ({ payload, log }) => {
    log.info("rendered \u001b[2J", { pages: 2 });
    if (payload.customer === 4711) throw new Error("550 no such mailbox");
  });
  await app.start();
  await app.enqueue("mail", { customer: 4711, apiKey: "sk-1" }, { id: "old", tags: ["billing"] });
  await clock.advance(21 * 86_400_000);
  await app.enqueue("mail", { customer: 4712 }, { id: "new" });
  await app.schedule("later", { task: "mail", at: "2090-01-01T00:00Z", payload: { customer: 4713 } });
  await clock.advance(1_000);
  await app.shutdown();
});

test("shows why a customer's job failed three weeks ago, with secrets redacted", () => {
  const { stdout, exitCode } = kron(searchArgs("search", "4711"));
  is(exitCode, 0);
  match(stdout, /^id: +old\nstate: +DEAD\nerror: +Error: 550 no such mailbox\ntask: +mail\ntags: +billing\n/);
  match(stdout, /\nprocess: +.+ on .+ \(pid \d+\)\n[\s\S]*\nlog: +2026-03-01 00:00:00 UTC info rendered .* pages=2\n$/);
  not.match(stdout, "sk-1");
  not.match(stdout, "\u001b");
});

test("prints multiple results as a table and pages with a cursor", () => {
  match(
    kron(searchArgs("search", "mail")).stdout,
    /^WHEN +ID .*\n.* later +scheduled .*\n.* new +SUCCEEDED .*\n.* old +DEAD .*mailbox\n$/,
  );
  const { items, next } = kronJson(searchArgs("search", "-n", "2"));
  equal(
    [idsOf(items), idsOf(kronJson(searchArgs("search", "--cursor", String(next))).items)],
    [["later", "new"], ["old"]],
  );
  equal(idsOf(kronJson(searchArgs("search", "succeeded mail", "since:yesterday")).items), ["new"]);
  is(kron(searchArgs("search", "nope")).stdout, "(no results for nope)\n");
  is(kron(searchArgs("search", "since:lately")).exitCode, 2);
});

test("job list filters by task and time, and previews each payload", () => {
  const { stdout, stderr } = kron(searchArgs("job", "list", "--task", "mail", "--since", "yesterday", "--limit", "1"));
  match(stdout, /^JOB +TASK .* PAYLOAD\nlater +mail .* \{"customer":4713\}\n$/);
  match(stderr, "--cursor");
  const listed = (...args: string[]) =>
    (kronJson(searchArgs("job", "list", ...args)).jobs as { id: string }[]).map(({ id }) => id);
  equal(
    [listed("--task", "mail"), listed("--task", "print"), listed("--since", "yesterday")],
    [["later", "new", "old"], [], ["later", "new"]],
  );
});

test("job logs prints a handler's log lines by job ID or run ID", () => {
  const [{ runId = "" } = {}] = kronJson(searchArgs("search", "id:old")).items as { runId?: string }[];
  for (const id of ["old", runId]) match(kron(searchArgs("job", "logs", id)).stdout, /UTC info rendered .* pages=2\n$/);
});

test("job retry --dry-run works offline", () => {
  is(
    kron(searchArgs("job", "retry", "--error", "mailbox", "--dry-run")).stdout,
    "old: would be retried\n1 job would be retried\n",
  );
});

test("search notes when everything is paused", () => {
  is(kron(["pause", "--all", "--reason", "move", "--data-dir", dataDir]).exitCode, 0);
  match(kron(searchArgs("search", "4711")).stderr, /^note: everything is paused.*: move$/m);
});

test.run();
