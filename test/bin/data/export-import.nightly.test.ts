import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron, type ScheduleOptions } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { exampleDirectory, exampleNow, fingerprint, kron, kronJson, scratchDirectory } from "../command-line.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("export and import");

type Line = Record<string, unknown> & { readonly id: string; readonly kind: string };

let example = "";
let exported = "";

const noop = (): void => undefined;
const fresh = (): string => join(scratchDirectory(), "data");
const linesOf = (text: string): Line[] =>
  text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Line);
const timersOf = (text: string): Line[] => linesOf(text).filter(({ kind }) => kind === "timer");
const runsOf = (line?: Line) => (line?.state as { runs: { scheduledAtMs: number }[] } | undefined)?.runs ?? [];
const exportOf = (dataDir: string, ...extra: string[]): string =>
  kron(["export", "--data-dir", dataDir, ...extra]).stdout;

function fileOf(text: string): string {
  const path = join(scratchDirectory(), "export.jsonl");
  writeFileSync(path, text);
  return path;
}

function header(extra: object = {}): string {
  return JSON.stringify({ kind: "export", format: 2, ...extra });
}

function timer(id: string, options: object, extra: object = {}): string {
  return JSON.stringify({ kind: "timer", id, options, ...extra });
}

function importText(dataDir: string, text: string, ...extra: string[]): ReturnType<typeof kron> {
  return kron(["import", fileOf(text), "--data-dir", dataDir, ...extra]);
}

test.before(async () => {
  example = await exampleDirectory();
  exported = exportOf(example);
});

test("a timer's waiting job survives an import and an export", () => {
  const dataDir = fresh();
  const waitingAtMs = [Date.parse("2020-01-01"), Date.parse("2020-02-01")];
  const line = timer(
    "invoice",
    { cron: "0 0 1 * *", task: "invoice", overlap: "allow" },
    { status: "paused", waitingAtMs },
  );
  assert.is(importText(dataDir, `${header()}\n${line}\n`).exitCode, 0);

  const [imported] = timersOf(exportOf(dataDir));
  assert.equal([imported?.status, runsOf(imported).map((run) => run.scheduledAtMs)], ["paused", waitingAtMs]);
});

test("a dead job can be retried after an import, with its steps and its key", async () => {
  const [source, dataDir] = [fresh(), fresh()];
  const dead = { maxAttempts: 1 };
  {
    await using old = new Kron({ dataDir: source, logger: quiet });
    old.task("sync", async ({ payload, idempotencyKey, step, saveCursor }) => {
      if (payload === "steps") await step("load", () => "loaded");
      else await saveCursor(idempotencyKey);
      throw new Error("Declined");
    });
    await old.start();
    for (const id of ["plain", "steps"]) await (await old.enqueue("sync", id, { id, ...dead })).finished();
    await old.enqueue("sync", null, { id: "dependent", dependsOn: { jobs: ["plain"], on: "finished" }, ...dead });
    await old.jobs.finished("dependent");

    await old.schedule("switched", { task: "sync", every: "30d", ...dead });
    await old.timers.trigger("switched");
    await until(async () => (await old.timers.history("switched")).length > 0, "the timer's job is dead");
    await old.schedule("switched", { task: "purge", every: "30d" });
  }
  assert.is(importText(dataDir, exportOf(source)).exitCode, 0);

  await using moved = new Kron({ dataDir, logger: quiet });
  moved.task("sync", async ({ payload, idempotencyKey, cursor, step }) =>
    payload === "steps" ? step("load", () => "loaded again") : [payload, cursor === idempotencyKey],
  );
  await moved.start();
  const [switched] = await moved.timers.history("switched");
  assert.is((await moved.jobs.get(String(switched?.jobId)))?.task, "sync");

  const results: unknown[] = [];
  for (const id of ["plain", "steps", "dependent"]) {
    await moved.jobs.retry(id);
    results.push((await moved.jobs.finished(id)).result);
  }
  assert.equal(results, [["plain", true], "loaded", [null, true]]);
});

test("export prints a header and the timers sorted by ID, without modifying the directory", () => {
  const before = fingerprint(example);
  const { exitCode, stdout, stderr } = kron(["export", "--jsonl", "--data-dir", example, "--now", exampleNow]);
  assert.is(exitCode, 0);
  assert.match(stderr, /^note: the export omits \d finished jobs?; .*--history\n$/);
  const [{ stored, ...first }, rest] = [linesOf(stdout)[0] as Line, timersOf(stdout)];
  assert.match(String(first?.source), /^[0-9a-f]{32}$/);
  assert.equal(
    { ...first, source: "" },
    {
      kind: "export",
      version: 1,
      format: 3,
      source: "",
      asOfEntry: 34,
      asOfMs: 1_774_834_200_000,
      exportedAtMs: Date.parse(exampleNow),
      timers: 6,
      history: false,
    },
  );
  assert.equal(
    rest.map(({ id, status }) => [id, status]),
    [
      ["fixed", "active"],
      ["flaky", "active"],
      ["gone", "cancelled"],
      ["nightly", "active"],
      ["once", "completed"],
      ["paused", "paused"],
    ],
  );
  const { state, ...nightly } = rest[3] as Line;
  assert.equal(nightly, {
    kind: "timer",
    id: "nightly",
    status: "active",
    options: {
      cron: "30 3 * * *",
      timezone: "Europe/Riga",
      dst: "vixie",
      dayMatch: "or",
      overlap: "delay",
      retry: { maxAttempts: 3, backoff: "exponential", base: "30s", maxDelay: "1h", jitter: false },
      misfire: { mode: "once", within: "36525d" },
      timeout: "0ms",
      grace: "5s",
      payload: { count: { $int64: "1" }, bytes: { $bytes: "aGk=" }, text: "ü\u202e" },
    },
    anchorMs: 1_774_735_200_000,
    nextAtMs: Date.parse("2026-03-31T00:30:00Z"),
    createdAtMs: 1_774_735_200_000,
    unfinishedRuns: 0,
  });
  assert.equal(fingerprint(example), before);
});

test("export --history appends history rows after the timers", () => {
  const lines = linesOf(exportOf(example, "--history"));
  const rows = lines
    .slice(7)
    .filter(({ timerId }) => timerId === "nightly")
    .slice(0, 3);
  assert.equal(
    rows.map(({ kind, timerId, outcome, isManual }) => [kind, timerId, outcome, isManual]),
    [
      ["history", "nightly", "SUCCEEDED", false],
      ["history", "nightly", "SUCCEEDED", true],
      ["history", "nightly", "SUCCEEDED", false],
    ],
  );
  assert.is(rows[0]?.result, "ok");
});

test("import restores every pending timer and passes doctor", () => {
  const dataDir = fresh();
  const { exitCode, stdout, stderr } = importText(dataDir, exportOf(example, "--history"));
  assert.equal([exitCode, stderr], [0, ""]);
  assert.match(stdout, /^imported: 4 created, 0 replaced, 0 skipped\nimported: [\d,]+ lines of history\n$/);
  const pendingTimers = (text: string): object[] =>
    timersOf(text)
      .filter(({ status }) => status === "active" || status === "paused")
      .map(({ id, status, options, nextAtMs }) => ({ id, status, options, nextAtMs }));
  assert.equal(pendingTimers(exportOf(dataDir)), pendingTimers(exported));
  const { verdict } = kronJson(["doctor", "--data-dir", dataDir]);
  assert.is(verdict, "ok");
});

test("an export taken while a notification is pending can be imported", async () => {
  const dataDir = fresh();
  const app = new Kron({
    dataDir,
    logger: false,
    notify: [{ on: ["dead", "recovered"], task: "page", batchWindow: "1h" }],
  });
  app.task("page", noop);
  await app.start();
  await app.schedule("failing", { every: "1h", retry: false }, () => Promise.reject(new Error("boom")));
  await (await app.timers.trigger("failing")).finished();
  const pending = await app.list({ prefix: "kron:notify:" });
  await app.shutdown();
  assert.is(pending.length, 1);
  const text = exportOf(dataDir);
  const target = fresh();
  const { exitCode, stderr } = importText(target, text);
  assert.is(exitCode, 0, stderr);
  assert.is(linesOf(text)[0]?.timers, 1);
  assert.equal(
    timersOf(exportOf(target)).map(({ id }) => id),
    ["failing"],
  );
});

test("import reads stdin and preserves timer definitions exactly", async () => {
  const dataDir = fresh();
  const source = new Kron({ dataDir: fresh(), logger: quiet });
  const payload = { when: 2n ** 63n, bytes: new Uint8Array([0, 255]), text: "\u2028", $bytes: "no" };
  const timers: Record<string, ScheduleOptions> = {
    cron: { cron: "H 3 * * *", timezone: "Europe/Riga", payload },
    rate: { every: "1h", overlap: "skip", jitter: { maxDelay: "1m", mode: "random" }, payload: { $int64: "7" } },
    delay: { every: "2h", history: { count: 7, age: "1d" } },
    after: { after: "3h", payload: new Uint8Array(300) },
    at: { at: Date.now() + 86_400_000, misfire: { mode: "all", within: "1h", max: 3 } },
    reboot: { cron: "@reboot" },
  };
  await source.start();
  for (const [id, options] of Object.entries(timers)) await source.schedule(id, options, noop);
  await source.timers.pause("rate");
  const nextRuns = await Promise.all(Object.keys(timers).map((id) => source.timers.nextRuns(id, 3)));
  await source.shutdown();
  const { dataDir: from = "" } = await source.runtime();
  const piped = kron(["import", "--data-dir", dataDir], {}, exportOf(from));
  assert.equal([piped.exitCode, piped.stderr], [0, ""]);
  const target = new Kron({ dataDir, logger: quiet });
  await target.start();
  for (const [id, options] of Object.entries(timers)) {
    assert.equal(await target.schedule(id, { ...options, declare: true }, noop), { id, action: "unchanged" });
  }
  assert.is((await target.status("rate"))?.state, "paused");
  assert.equal(
    await Promise.all(
      Object.keys(timers)
        .filter((id) => id !== "reboot")
        .map((id) => target.timers.nextRuns(id, 3)),
    ),
    nextRuns.slice(0, -1),
  );
  await target.shutdown();
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("applies the misfire policy to occurrences that came due before the import", async () => {
  const dataDir = fresh();
  const late = Date.now() - 65 * 60_000;
  const text = [
    header(),
    timer("late", { every: "20m", overlap: "skip", misfire: "skip" }, { nextAtMs: late }),
    timer("once", { after: "1m", misfire: { mode: "once", within: "1d" } }, { anchorMs: late }),
  ].join("\n");
  assert.is(importText(dataDir, text).exitCode, 0);
  const target = new Kron({ dataDir, logger: quiet });
  const didRun = new Promise<string>((resolve) => {
    void target.schedule("once", { after: "1m", misfire: { mode: "once", within: "1d" } }, () => resolve("ran"));
  });
  await target.schedule("late", { every: "20m", overlap: "skip", misfire: "skip" }, noop);
  await target.start();
  assert.is(await didRun, "ran");
  const [missed] = await target.timers.history("late");
  assert.equal([missed?.outcome, missed?.count], ["MISSED", 4]);
  await target.shutdown();
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("runs long-overdue one-time timers after an import, including replacements", async () => {
  const dataDir = fresh();
  const at = Date.now() - 3 * 86_400_000;
  assert.is(importText(dataDir, [header(), timer("old", { after: "1h", task: "mail" })].join("\n")).exitCode, 0);
  const text = [
    header(),
    timer("at", { at, task: "mail" }, { createdAtMs: at }),
    timer("after", { after: 0, task: "mail" }, { anchorMs: at }),
    timer("old", { at, task: "mail" }),
  ].join("\n");
  assert.is(importText(dataDir, text, "--on-conflict", "replace").exitCode, 0);
  const target = new Kron({ dataDir, logger: quiet });
  target.task("mail", noop);
  await target.start();
  const outcomes = await Promise.all(["at", "after", "old"].map(async (id) => (await target.jobs.finished(id)).state));
  assert.equal(outcomes, ["completed", "completed", "completed"]);
  await target.shutdown();
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("import preserves a null payload", () => {
  const dataDir = fresh();
  const text = [header(), timer("none", { every: "1h" }), timer("null", { every: "1h", payload: null })].join("\n");
  assert.is(importText(dataDir, text).exitCode, 0);
  const payloads = timersOf(exportOf(dataDir)).map(({ options }) => (options as { payload?: unknown }).payload);
  assert.equal(payloads, [undefined, null]);
});

test("import reports every error with its line number and changes nothing", () => {
  const dataDir = fresh();
  const invalidLines: [string, RegExp][] = [
    ["{", /Invalid JSON: /],
    ["[]", /a JSON object/],
    [JSON.stringify({ kind: "run" }), /kind to be "timer", "history", .* got "run"/],
    [timer("a", {}), /exactly one of cron, every, after, or at, got none/],
    [timer("b", { every: "1h", evry: 1 }), /Unknown option: "evry" .*Did you mean every/],
    [timer("c", { every: "1h" }, { colour: 1 }), /Unknown option: "colour"/],
    [timer("", { every: "1h" }), /Expected an ID/],
    [timer("d", { cron: "61 * * * *" }), /61/],
    [timer("e", { cron: "* * * * *", timezone: "Mars/Base" }), /Mars/],
    [timer("f", { every: "1h" }, { status: "sleeping" }), /status to be one of "active", "paused"/],
    [timer("g", { every: "1h" }, { nextAtMs: -5 }), /nextAtMs to be an integer/],
    [timer("h", { every: "1h" }, { nextAtMs: 5 }), /nextAtMs to be at least 3600000/],
    [timer("i", { after: "1h" }, { anchorMs: 5, nextAtMs: 6 }), /due time \(3600005\), got 6/],
    [timer("j", { at: 5 }, { anchorMs: 6 }), /equal at \(5\), got 6/],
    [timer("k", { after: "1h" }, { anchorMs: 253_402_300_799_999 }), /anchorMs to be at most/],
    [timer("l", { every: "1h", payload: { $int64: "x" } }), /\$int64 in a payload/],
    [`{"kind":"timer","id":"m","options":{"every":"1h","payload":{"__proto__":1}}}`, /payload\.__proto__/],
    [timer("n", { every: "1h" }), /./],
    [timer("n", { every: "2h" }), /Duplicate timer ID \(first used on line 20\)/],
  ];
  const text = [header(), "", ...invalidLines.map(([line]) => line)].join("\n");
  const { exitCode, stdout, stderr } = importText(dataDir, text);
  assert.equal([exitCode, stdout], [2, ""]);
  for (const [at, [line, expected]] of invalidLines.entries()) {
    const message = stderr.split("\n").find((errorLine) => errorLine.startsWith(`line ${at + 3}: `));
    if (line === invalidLines[17]?.[0]) assert.is(message, undefined);
    else assert.match(message ?? "", expected, stderr);
  }
  assert.match(stderr, /\nkron: 18 problems in the import; nothing was changed\n$/);
  assert.not(existsSync(dataDir));
  const json = kron(["import", fileOf(text), "--data-dir", dataDir, "--json"]);
  const report = JSON.parse(json.stdout) as { problemCount: number; problems: { line: number }[] };
  assert.equal([json.exitCode, report.problemCount, report.problems[0]?.line], [2, 18, 3]);
});

test("import lists the first 20 problems and counts the rest", () => {
  const lines = Array.from({ length: 30 }, (_, n) => timer(`t${n}`, {}));
  const { stderr } = importText(fresh(), [header(), ...lines].join("\n"));
  assert.is(stderr.match(/^line \d+: /gm)?.length, 20);
  assert.match(stderr, /\n… and 10 more\nkron: 30 problems/);
});

test("import rejects an incomplete or malformed export", () => {
  const dataDir = fresh();
  const cases: [string, RegExp][] = [
    ["", /The file is empty; expected a header line of kind "export"/],
    [timer("a", { every: "1h" }), /"export" in the first line, got "timer"/],
    [JSON.stringify({ kind: "export", format: 4 }), /format 1 to 3/],
    [exported.split("\n").toSpliced(1, 1).join("\n"), /the header lists 6 timers, but the file has 5/],
    [`${header()}\n${"x".repeat(32 * 1024 * 1024 + 1)}`, /Line 2 is too long \(limit: 33,554,432 bytes\)/],
  ];
  for (const [text, expected] of cases) {
    const { exitCode, stderr } = importText(dataDir, text);
    assert.is(exitCode, 2, stderr);
    assert.match(stderr, expected);
  }
  const path = join(scratchDirectory(), "latin1");
  writeFileSync(path, Buffer.from(`${header()}\n{"kind":"timer","id":"\xe4"}`, "latin1"));
  assert.match(kron(["import", path, "--data-dir", dataDir]).stderr, /Line 2 isn't valid UTF-8/);
  const missing = kron(["import", join(scratchDirectory(), "nowhere"), "--data-dir", dataDir]);
  assert.is(missing.exitCode, 3, missing.stderr);
  assert.not(existsSync(dataDir));
});

test("--on-conflict fails, skips, or replaces existing timers", () => {
  const dataDir = fresh();
  assert.is(importText(dataDir, exported).exitCode, 0);
  const before = exportOf(dataDir).split("\n").slice(1).join("\n");
  const extra = [
    header(),
    timer("nightly", { cron: "30 3 * * *", timezone: "Europe/Riga", payload: "other" }, { nextAtMs: 5_000 }),
    timer("fixed", { cron: "0 0 * * *" }),
    timer("paused", { every: "1h" }),
    timer("new", { every: "1h" }),
  ].join("\n");
  const failed = importText(dataDir, extra);
  assert.is(failed.exitCode, 1);
  assert.match(failed.stderr, /3 timers already exist: "nightly", "fixed", "paused"; nothing was changed\nhint: /);
  assert.is(exportOf(dataDir).split("\n").slice(1).join("\n"), before);
  const dry = importText(dataDir, extra, "--on-conflict", "replace", "--dry-run");
  assert.equal([dry.exitCode, dry.stdout], [0, "would be imported: 1 created, 3 replaced, 0 skipped\n"]);
  assert.is(exportOf(dataDir).split("\n").slice(1).join("\n"), before);
  assert.is(importText(dataDir, extra, "--dry-run").exitCode, 1);

  const skipped = importText(dataDir, extra, "--on-conflict", "skip");
  assert.is(skipped.stdout, "imported: 1 created, 0 replaced, 3 skipped\n");
  const replaced = importText(dataDir, extra, "--on-conflict", "replace");
  assert.is(replaced.stdout, "imported: 0 created, 3 replaced, 1 skipped\n");
  const after = timersOf(exportOf(dataDir));
  const [fixed, nightly, paused] = ["fixed", "nightly", "paused"].map((name) => after.find(({ id }) => id === name));
  assert.equal((fixed?.options as ScheduleOptions | undefined)?.cron, "0 0 * * *");
  assert.ok((fixed?.nextAtMs as number) > Date.now());
  // The schedule hasn't changed, so the due time is preserved.
  assert.is((nightly?.options as ScheduleOptions | undefined)?.payload, "other");
  assert.is(nightly?.nextAtMs, Date.parse("2026-03-31T00:30:00Z"));
  assert.is(paused?.status, "active");
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
  assert.is(importText(dataDir, extra, "--on-conflict", "merge").exitCode, 2);
});

test("a partly failed replace suggests rerunning with replace", async () => {
  const dataDir = fresh();
  const runtime = new Kron({ dataDir, logger: quiet });
  await runtime.start();
  await runtime.schedule("busy", { every: "1h", task: "mail" });
  // A waiting run with a payload blocks the switch to a command.
  await runtime.timers.trigger("busy", { payload: 1 });
  await runtime.shutdown();
  const text = [header(), ...["new", "busy"].map((id) => timer(id, { every: "1h", command: ["true"] }))].join("\n");
  const { exitCode, stderr } = importText(dataDir, text, "--on-conflict", "replace");
  assert.is(exitCode, 1, stderr);
  assert.match(stderr, /rerun with --on-conflict replace/);
});

test("import doesn't rerun an occurrence that has already run", async () => {
  const dataDir = fresh();
  const source = new Kron({ dataDir, logger: quiet });
  let runs = 0;
  const ran = new Promise<void>((resolve) => {
    source.on("run", ({ type }) => {
      if (type === "RUN_SUCCEEDED") resolve();
    });
  });
  await source.start();
  const at = Date.now() + 50;
  const countRun = (): void => {
    runs += 1;
  };
  source.task("count", countRun);
  await source.schedule("once", { at, task: "count" });
  const text = exportOf(dataDir);
  await ran;
  await source.shutdown();
  assert.is(importText(dataDir, text, "--on-conflict", "replace").exitCode, 0);
  const after = [header(), timer("once", { after: 1, task: "count" }, { anchorMs: at - 1, isScheduled: true })].join(
    "\n",
  );
  // The due time is the same, so this only edits the job.
  assert.match(importText(dataDir, after, "--on-conflict", "replace").stdout, /1 replaced/);
  const target = new Kron({ dataDir, logger: quiet });
  target.task("count", countRun);
  await target.start();
  await target.schedule("other", { after: 1 }, noop);
  await target.jobs.finished("other");
  assert.is((await target.status("once"))?.state, "completed");
  await target.shutdown();
  assert.is(runs, 1);
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("imports into a live runtime without running paused timers that are due", async () => {
  const dataDir = fresh();
  const runtime = new Kron({ dataDir, logger: quiet });
  runtime.task("mail", noop);
  await runtime.start();
  const due = (id: string, status: string): string =>
    timer(id, { after: "1m", task: "mail" }, { anchorMs: 1, status, isScheduled: true });
  const importLive = (...lines: string[]) =>
    kronAsync(["import", fileOf([header(), ...lines].join("\n")), "--data-dir", dataDir, "--on-conflict", "replace"]);
  const { exitCode, stderr } = await importLive(due("a", "paused"), due("b", "active"));
  assert.is(exitCode, 0, stderr);
  assert.is((await runtime.jobs.finished("b")).state, "completed");
  assert.equal([(await runtime.status("a"))?.state, await runtime.timers.history("a")], ["paused", []]);
  assert.is((await importLive(due("a", "active"))).exitCode, 0);
  assert.is((await runtime.jobs.finished("a")).state, "completed");
  await runtime.shutdown();
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("a replacement schedule resumes after the occurrences that have already run", async () => {
  const dataDir = fresh();
  const runtime = new Kron({ dataDir, logger: quiet });
  runtime.task("mail", noop);
  await runtime.start();
  const schedules = { delay: { every: "1h" }, rate: { every: "1h", overlap: "skip" }, cron: { cron: "0 * * * *" } };
  const ids = Object.keys(schedules);
  for (const id of ids) await runtime.schedule(id, { after: 1, task: "mail" });
  for (const id of ids) await runtime.jobs.finished(id);
  await runtime.shutdown();
  const lines = Object.entries(schedules).map(([id, options]) => timer(id, options, { nextAtMs: 7_200_000 }));
  const beforeMs = Date.now() - 60_000;
  assert.is(importText(dataDir, [header(), ...lines].join("\n"), "--on-conflict", "replace").exitCode, 0);
  for (const { id, nextAtMs } of timersOf(exportOf(dataDir))) assert.ok((nextAtMs as number) > beforeMs, id);
  assert.is(kronJson(["doctor", "--data-dir", dataDir]).verdict, "ok");
});

test("imports 100,000 timers and preserves their paused state", () => {
  const dataDir = fresh();
  const lines = Array.from({ length: 100_000 }, (_, n) =>
    timer(`timer-${n}`, { every: "1h", payload: { n } }, { status: n % 10 === 0 ? "paused" : "active" }),
  );
  const { exitCode, stderr } = importText(dataDir, [header({ timers: 100_000 }), ...lines].join("\n"));
  assert.is(exitCode, 0, stderr);
  const paused = kronJson(["timer", "list", "--state", "paused", "--data-dir", dataDir]).timers as { id: string }[];
  assert.is(paused.length, 10_000);
  assert.ok(paused.every(({ id }) => id.endsWith("0")));
  assert.ok(readdirSync(dataDir).includes("kron.aof"));
  assert.ok(readFileSync(join(dataDir, "kron.aof")).length > 0);
});

test("export redacts secrets with a note, and import rejects the placeholders", async () => {
  const dataDir = fresh();
  const runtime = new Kron({ dataDir, logger: quiet });
  const headers = { authorization: "Bearer hunter2", accept: "text/plain" };
  const http = { url: "https://example.com/?token=hunter2", headers, body: { n: 1 } };
  await runtime.schedule("request", { every: "1h", http });
  await runtime.schedule("command", { every: "1h", command: ["true"], env: { DB_PASSWORD: "hunter2" } });
  await runtime.schedule("plain", { every: "1h", module: "./job.js" });
  await runtime.start();
  await runtime.shutdown();

  const { stdout, stderr } = kron(["export", "--data-dir", dataDir]);
  assert.not.match(stdout, "hunter2");
  assert.match(stderr, /^note: secrets were redacted from 2 timers; fill them in before/);
  const lines = timersOf(stdout);
  assert.equal(
    lines.map(({ id, redacted }) => [id, redacted]),
    [
      ["command", ["env.DB_PASSWORD"]],
      ["plain", undefined],
      ["request", ["http.url", "http.headers.authorization", "http.headers.accept"]],
    ],
  );
  const rejected = importText(fresh(), stdout);
  assert.is(rejected.exitCode, 2);
  assert.match(
    rejected.stderr,
    /line 2: env\.DB_PASSWORD contains \[redacted\] instead of its secret value \(Fill it in/,
  );
  const filled = importText(fresh(), stdout.replaceAll("[redacted]", "found"));
  assert.is(filled.exitCode, 0, filled.stderr);

  const withSecrets = kron(["export", "--secrets", "--data-dir", dataDir]);
  assert.is(withSecrets.stderr, "");
  assert.is(withSecrets.stdout.split("hunter2").length, 4);
  const copy = fresh();
  assert.is(importText(copy, withSecrets.stdout).exitCode, 0);
  const options = (text: string): unknown[] => timersOf(text).map((line) => line.options);
  assert.equal(options(exportOf(copy, "--secrets")), options(withSecrets.stdout));

  for (const args of [
    ["timer", "status", "request"],
    ["timer", "status", "command"],
    ["timer", "list", "--json"],
    ["journal", "dump"],
  ]) {
    const shown = kron([...args, "--data-dir", dataDir]);
    assert.is(shown.exitCode, 0, shown.stderr);
    assert.not.match(shown.stdout, "hunter2");
  }
  assert.match(
    kron(["timer", "status", "request", "--data-dir", dataDir]).stdout,
    /\ntarget: +POST https:\/\/example\.com\/\?token=\[redacted\]\n/,
  );
  assert.match(kron(["journal", "dump", "--data-dir", dataDir]).stdout, /\[redacted\]/);
});

test("queue pauses, overridden limits, and a timer's run count survive a round trip", () => {
  const queues = [
    { kind: "queue", name: "acme\u241fown", override: { limits: { groupConcurrency: 2 }, by: null } },
    { kind: "queue", name: "acme\u241fsync", pausedTasks: [{ task: "sync", reason: "bad deploy", by: "ada" }] },
    {
      kind: "queue",
      name: "media",
      pause: { untilMs: null, reason: "outage", by: "ada" },
      pausedGroups: [{ group: "acme", reason: "unpaid", by: "ada" }],
      groupLimits: [{ group: "acme", limits: { groupConcurrency: 8, groupRate: "600/1m" }, by: "ada" }],
      override: { limits: { rate: "5/1m", groupRate: "1/1s" }, by: "bob" },
    },
  ];
  const expired = { kind: "queue", name: "mail", pause: { untilMs: 1 } };
  const options = { every: "1h", task: "mail", starts: "2100-01-01T00:00:00Z", times: 3, cost: 500 };
  const timers = [timer("done", options, { runCount: 3 }), timer("halfway", options, { runCount: 1 })];
  const lines = [header(), ...[...queues, expired].map((line) => JSON.stringify(line)), ...timers];
  const dataDir = fresh();
  const invalid = JSON.stringify({ kind: "queue", name: "media", override: { limits: { concurrency: 0 } } });
  assert.is(importText(dataDir, [...lines, invalid].join("\n")).exitCode, 2);
  assert.is(importText(dataDir, lines.join("\n")).exitCode, 0);
  const text = exportOf(dataDir);
  assert.equal(
    linesOf(text).filter(({ kind }) => kind === "queue"),
    queues,
  );
  assert.match(text, /"cost":500/);
  assert.equal(
    timersOf(text).map(({ runCount, nextAtMs }) => [runCount, nextAtMs]),
    [
      [3, null],
      [1, Date.parse(options.starts)],
    ],
  );
  assert.is(kron(["doctor", "--data-dir", dataDir]).exitCode, 0);
});

test("an offline import stops before the backlog outgrows memory", () => {
  const dataDir = fresh();
  const jobs = Array.from({ length: 200 }, (_, n) => timer(`job-${n}`, { at: "2099-01-01T00:00:00Z", task: "work" }));
  const env = { NODE_OPTIONS: "--import=data:text/javascript,process.constrainedMemory=()=>40000" };

  const { stdout, stderr } = kron(["import", "--json", "--data-dir", dataDir], env, [header(), ...jobs].join("\n"));
  assert.match(stdout + stderr, "KRON_BACKLOG_FULL");

  const importedCount = timersOf(exportOf(dataDir)).length;
  assert.ok(importedCount > 0 && importedCount < jobs.length);
});

test("a job with one attempt stays at-most-once if it was, and otherwise keeps its crash recovery", async () => {
  const [source, target] = [fresh(), fresh()];
  const old = timer("old", { task: "mail", after: 0, retry: { maxAttempts: 1, maxInterruptions: 0 } });
  assert.is(importText(source, `${header()}\n${old}`).exitCode, 0);
  const producer = new Kron({ dataDir: source, logger: quiet });
  await producer.start();
  await producer.enqueue("mail", null, { id: "new", retry: { maxAttempts: 1, jitter: true } });
  await producer.shutdown();
  assert.is(importText(target, exportOf(source)).exitCode, 0);

  const consumer = new Kron({ dataDir: target, logger: quiet });
  const task = consumer.task("mail", ({ signal }) => once(signal, "abort"));
  await consumer.start();
  await until(async () => (await task.queue.counts()).running === 2, "both jobs are running");
  await task.stop({ drain: 0 });
  const states = [(await consumer.jobs.get("old"))?.state, (await consumer.jobs.get("new"))?.state];
  await consumer.shutdown();
  assert.equal(states, ["dead", "waiting"]);
});

for (const isLive of [false, true]) {
  test(`a pipeline survives an import into a ${isLive ? "running" : "stopped"} Kron`, async () => {
    const [sourceDir, dataDir] = [fresh(), fresh()];
    const source = new Kron({ dataDir: sourceDir, logger: quiet });
    await source.start();
    await source.tenant("acme").enqueueMany([
      { task: "step", id: "c", after: "1d" },
      { task: "step", id: "b", dependsOn: ["c"] },
      { task: "step", id: "a", dependsOn: { jobs: ["b", "c"], on: "finished" } },
    ]);
    await source.shutdown();

    const target = new Kron({ dataDir, logger: quiet });
    target.task("step", async ({ dependencies }) => (await dependencies()).map(({ id, state }) => `${id} ${state}`));
    try {
      if (isLive) await target.start();
      const args = ["import", fileOf(exportOf(sourceDir)), "--data-dir", dataDir];
      for (const mode of ["fail", "replace"]) {
        const { exitCode, stderr } = await kronAsync([...args, "--on-conflict", mode]);
        assert.is(exitCode, 0, stderr);
      }
      if (!isLive) await target.start();

      const acme = target.tenant("acme");
      assert.equal((await acme.jobs.get("a"))?.dependencies, { on: "finished", total: 2, done: 0 });
      await acme.jobs.promote("c");
      assert.equal((await acme.jobs.finished("a")).result, ["b completed", "c completed"]);
    } finally {
      await target.shutdown();
    }
    assert.is(kron(["doctor", "--data-dir", dataDir]).exitCode, 0);
  });
}

test("a job keeps its due time, and the deadline that a merged request gave it", async () => {
  const [sourceDir, dataDir] = [fresh(), fresh()];
  const source = new Kron({ dataDir: sourceDir, logger: quiet });
  await source.start();
  const at = new Date(Date.now() - 2 * 3_600_000);
  for (const id of ["stale", "merged"]) await source.enqueue("step", 1, { id, at });
  await source.enqueue("step", 2, { id: "merged", unique: "waiting" });
  await source.shutdown();

  const text = exportOf(sourceDir);
  assert.is(importText(dataDir, text).exitCode, 0);
  const timesOf = (lines: string) => timersOf(lines).map(({ nextAtMs, requestedAtMs }) => [nextAtMs, requestedAtMs]);
  assert.equal(timesOf(exportOf(dataDir)), timesOf(text));

  const target = new Kron({ dataDir, logger: quiet });
  target.task("step", { expireAfter: "1h" }, noop);
  await target.start();
  try {
    assert.is((await target.jobs.finished("stale")).state, "missed");
    assert.is((await target.jobs.finished("merged")).state, "completed");
  } finally {
    await target.shutdown();
  }
  assert.is(kron(["doctor", "--data-dir", dataDir]).exitCode, 0);
});

test("invalid dependencies fail an import before it changes anything", () => {
  const job = { task: "step", after: 0 };
  const lines = [
    header(),
    timer("early", job, { dependsOn: ["head"] }),
    timer("head", job),
    timer("valid", job, { dependsOn: ["head"] }),
    timer("recurring", { task: "step", every: "1h" }, { dependsOn: ["head"] }),
  ];

  const dataDir = fresh();
  const { exitCode, stderr } = importText(dataDir, lines.join("\n"));
  assert.equal([exitCode, stderr.match(/^line \d+/gm), existsSync(dataDir)], [2, ["line 2", "line 5"], false]);
});

test.run();
