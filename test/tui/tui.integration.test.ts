import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { kron, scratchDirectory } from "../bin/command-line.ts";
import { type LiveProcess, startRuntime } from "../bin/live-process.ts";
import { superviseRelease, writeRelease } from "../supervisor/releases.ts";
import { killAllSupervisors, Supervised } from "../supervisor/supervised.ts";
import { defineAlbum } from "../support/album-task.ts";
import { startWithLeftoverTimer } from "../support/leftover-timer.ts";
import { failNightlyReports } from "../support/nightly-reports.ts";
import { defineOrder } from "../support/order-task.ts";
import { createKron } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { hasTmux, Terminal } from "./tmux.ts";

const test = suite("kron tui");

const dataDir = join(scratchDirectory(), "data");
let runtime: LiveProcess;
let terminal: Terminal;

const tui = ["tui", "--data-dir", dataDir];

/** Asserts that the main screen, cursor, line mode and mouse reporting are back to normal. */
function assertRestored(): void {
  is(terminal.isAlternateScreen, false);
  is(terminal.hasCursor, true);
  is(terminal.capturesMouse, false);
  match(terminal.screen, /^before/);
  match(terminal.screen, / icanon .* echo /s);
}

function terminalTest(name: string, body: () => Promise<void>): void {
  if (hasTmux()) test(name, body);
  else test.skip(name, "tmux is not installed");
}

test.before(async () => {
  if (hasTmux()) runtime = await startRuntime(dataDir, 300);
});

test.after(killAllSupervisors);
test.afterEach(() => terminal?.close());
test.after(async () => await runtime?.kill());

test("suggests other commands when there's no terminal", () => {
  const { exitCode, stderr } = kron(tui);
  is(exitCode, 2);
  match(stderr, /needs a terminal[\s\S]*kron status/);
});

terminalTest("shows the overview, timer list and timer details, then restores the terminal", async () => {
  terminal = new Terminal(tui);
  const overview = await terminal.shows(/● live[\s\S]*Next up[\s\S]*ticker/);
  match(overview, /\[1 Overview\]/);
  is(terminal.isAlternateScreen, true);
  terminal.press("4");
  await terminal.shows(/1 of 304[\s\S]*› endless/);
  terminal.type("/flak");
  await terminal.shows(/1 of 1 [\s\S]*› flaky/);
  terminal.press("Enter", "Enter");
  await terminal.shows(/\[flaky\][\s\S]*every 1h[\s\S]*No runs yet/);
  terminal.press("Escape");
  await terminal.shows(/\[4 Timers\]/);
  terminal.press("q");
  await terminal.shows(/exited with 0/);
  assertRestored();
});

terminalTest("cancels an undeclared timer from its warning", async () => {
  const directory = join(scratchDirectory(), "leftover");
  const app = await startWithLeftoverTimer(directory, "3m");
  try {
    terminal = new Terminal(["tui", "--data-dir", directory]);
    await terminal.shows(/declares old-report[\s\S]*kron timer cancel old-report[\s\S]*X cancel timer/);
    terminal.press("X");
    await terminal.shows(/y yes/);
    terminal.press("y");
    await until(async () => (await app.status("old-report"))?.state === "cancelled", "the timer is cancelled");
  } finally {
    await app.shutdown();
  }
});

terminalTest("retries a job from a step, and with a new payload", async () => {
  const directory = join(scratchDirectory(), "orders");
  await using app = createKron({ dataDir: directory });
  const { fail, calls, courier } = defineOrder(app);
  await app.start();
  await fail("order:1", { zip: "00000", reports: true });
  courier.isUp = false;

  terminal = new Terminal(["tui", "--data-dir", directory]);
  await terminal.shows(/● live[\s\S]*dead/);
  terminal.press("Enter");
  await terminal.shows(/order:1/);
  terminal.press("r");
  await terminal.shows(/only\s[\s\S]*replay[\s\S]*Retry from "ship"/);
  // Only the user knows whether an earlier step was undone, so nothing is selected yet.
  for (const _ of ["charge", "label", "ship"]) terminal.press("Down");
  await terminal.shows(/› Retry from "ship"[\s\S]*Skips "charge" and "label"/);
  terminal.press("y");
  await until(async () => calls.length > 0 && (await app.jobs.get("order:1"))?.state === "dead", "it fails again");
  equal(calls.splice(0), ["ship"]);

  courier.isUp = true;
  terminal.type("/order:1");
  terminal.press("Enter");
  await terminal.shows(/› order:1[\s\S]*1 of 1\. \/order:1/);
  terminal.press("Enter");
  await terminal.shows(/e edit payload/);
  terminal.press("e");
  await terminal.shows(/payload \{"zip":"00000"/);
  terminal.press("C-u");
  terminal.type('payload {"zip":"10001"}');
  terminal.press("Enter");
  await terminal.shows(/New payload[\s\S]*Choose with/);
  // Nothing is selected yet, so the first `y` does nothing.
  terminal.press("y", "Down", "Down", "y");
  await until(async () => (await app.jobs.get("order:1"))?.result === "10001", "it ships to the new address");
  equal(calls, ["label", "ship"]);
});

terminalTest("goes from a parent to its failed child and back, and retries the child only if told to", async () => {
  const directory = join(scratchDirectory(), "albums");
  await using app = createKron({ dataDir: directory });
  const startAlbum = defineAlbum(app);
  await app.start();
  const { failedId, finish } = await startAlbum("album:1");

  terminal = new Terminal(["tui", "--data-dir", directory]);
  await terminal.shows(/● live/);
  terminal.type("/task:album");
  terminal.press("Enter");
  await terminal.shows(/›.* album:1 /);
  terminal.press("Enter");
  await terminal.shows(/resize .*\n +2 of 3 children finished, 1 failed[\s\S]*↵ children/);
  terminal.press("Enter");
  await terminal.shows(/Not a JPEG/);
  terminal.press("Enter");
  await terminal.shows(/u parent/);
  terminal.press("u");
  await terminal.shows(/Waiting for the children/);
  terminal.press("Enter");
  await terminal.shows(/Not a JPEG/);

  await finish();
  terminal.press("r");
  await terminal.shows(/Its parent, album:1,[\s\S]*Retry anyway/);
  terminal.press("Down", "y");
  await until(async () => (await app.jobs.get(failedId))?.result === "resized", "the child completes");
  terminal.press("Escape");
  await terminal.shows(/album:1 .*completed/);
});

terminalTest("shows data from disk while Kron is stopped, and connects when it starts", async () => {
  const stopped = join(scratchDirectory(), "stopped");
  const before = await startRuntime(stopped, 3);
  await before.kill();
  terminal = new Terminal(["tui", "--data-dir", stopped]);
  await terminal.shows(/✗ not running[\s\S]*Kron isn't running[\s\S]*Showing saved data/);
  terminal.press("4");
  await terminal.shows(/› endless +every 1h/);
  terminal.press("Enter");
  await terminal.shows(/\[endless\][\s\S]*No runs yet/);
  terminal.press("t");
  await terminal.shows(/Not connected to Kron *$/m);
  const after = await startRuntime(stopped, 3);
  await terminal.shows(/● live/);
  terminal.press("q");
  await terminal.shows(/exited with 0/);
  assertRestored();
  await after.kill();
});

terminalTest("--offline doesn't report a running Kron as stopped", async () => {
  terminal = new Terminal([...tui, "--offline"]);
  const screen = await terminal.shows(/Showing saved data/);
  ok(!/not running|isn't running|unresponsive/.test(screen), screen);
  match(screen, /◌ offline/);
});

terminalTest("kron cluster status reports when Kron isn't part of a cluster", async () => {
  terminal = new Terminal(["cluster", "status", "--data-dir", dataDir]);
  await terminal.shows(/isn't part of a cluster[\s\S]*exited with 1/);
});

terminalTest("triggers, pauses and resumes a timer, and shows the results", async () => {
  terminal = new Terminal(["tui", "--data-dir", dataDir]);
  await terminal.shows(/● live/);
  terminal.type("4/quick");
  terminal.press("Enter");
  await terminal.shows(/› quick +every 1h +scheduled/);
  terminal.press("p");
  await terminal.shows(/› quick +every 1h +paused[\s\S]*quick: paused/);
  terminal.press("p");
  await terminal.shows(/› quick +every 1h +scheduled[\s\S]*quick: resumed/);
  terminal.press("t");
  await terminal.shows(/Run quick now\?/);
  terminal.press("n");
  await terminal.shows(/No changes made/);
  terminal.press("t", "y");
  await terminal.shows(/quick@run_\w+: triggered/);
  terminal.press("Enter");
  await terminal.shows(/SUCCEEDED .*manual/);
});

terminalTest("cancels one timer's job, and retries another's", async () => {
  terminal = new Terminal(tui);
  await terminal.shows(/● live/);
  terminal.type("4/endless");
  terminal.press("Enter");
  await terminal.shows(/› endless .*scheduled/);
  terminal.press("t");
  await terminal.shows(/Run endless now\?/);
  terminal.press("y");
  await terminal.shows(/› endless .* running/);
  terminal.press("Enter");
  await terminal.shows(/\[endless\][\s\S]*run_\w+ attempt 1 of 3/);
  terminal.press("x", "y");
  await terminal.shows(/History[\s\S]*CANCELLED/);
  // `flaky` fails its first attempt and would wait an hour for the second.
  terminal.type("4/");
  terminal.press("C-u");
  terminal.type("flaky");
  terminal.press("Enter");
  await terminal.shows(/› flaky .*scheduled/);
  terminal.press("t");
  await terminal.shows(/Run flaky now\?/);
  terminal.press("y");
  await terminal.shows(/› flaky .*retrying/);
  terminal.press("a");
  await terminal.shows(/\[retrying 1\][\s\S]*› flaky@/);
  terminal.press("r");
  await terminal.shows(/Retry flaky@run_\w+ now\?/);
  terminal.press("y");
  await terminal.shows(/retrying 0/);
  terminal.press("4");
  await terminal.shows(/› flaky .*scheduled/);
  terminal.press("Enter");
  await terminal.shows(/SUCCEEDED .*manual +2 attempts[\s\S]*attempt 1 +FAILED .*Error: boom/);
});

terminalTest("200 failed nightly reports lead from the overview to one bulk retry", async () => {
  const directory = scratchDirectory();
  await using app = new Kron({ dataDir: directory, logger: quiet });
  await app.start();
  const reports = await failNightlyReports(app);

  terminal = new Terminal(["tui", "--data-dir", directory]);
  await terminal.shows(/Warehouse is down/);
  terminal.press("G", "Enter");
  await terminal.shows(/\[dead 200\]/);
  terminal.press("R");
  await terminal.shows(/Retry 200 jobs\?/);
  terminal.press("y");
  await reports.untilRecovered();
});

terminalTest("follows an issue to its jobs, and changes them individually and by filter", async () => {
  const directory = scratchDirectory();
  const app = new Kron({ dataDir: directory, logger: quiet });
  const mail = app.queue("mail", { concurrency: 2 });
  let isBroken = true;
  app.task("send", { queue: "mail", retry: false }, () => (isBroken ? Promise.reject(new Error("no route")) : "sent"));
  app.task("digest", () => undefined);
  await app.start();
  const digests = app.queue("digest");
  await app.enqueueMany(["a", "b", "b", "b"].map((group, at) => ({ task: "send", id: `m${at}`, group })));
  await until(async () => (await mail.counts()).dead === 4, "the jobs are dead");
  isBroken = false;
  terminal = new Terminal(["tui", "--data-dir", directory]);
  const submit = (text: string): void => {
    terminal.type(text);
    terminal.press("Enter");
  };
  const confirm = async (prompt: RegExp): Promise<void> => {
    await terminal.shows(prompt);
    terminal.press("y");
  };
  await terminal.shows(/› ✗ .*send.*\n.*no route[\s\S]* mail /);
  terminal.press("Enter");
  await terminal.shows(/\[dead 4\]/);
  submit("/ group:b");
  await terminal.shows(/\[dead 3\]/);
  terminal.press("R");
  await confirm(/Retry 3 jobs\?/);
  await until(async () => (await app.jobs.get("m3"))?.state === "completed", "the filtered jobs have run");
  terminal.press("/", "C-u", "Enter");
  await terminal.shows(/\[dead 1\][\s\S]*› m0/);
  terminal.press("Enter");
  await terminal.shows(/─ m0 ─.* dead[\s\S]*Error: no route/);
  terminal.press("x");
  await terminal.shows(/─ m0 ─.* dismissed/);
  submit("/id:m0");
  await terminal.shows(/› .* m0 +dismissed/);
  terminal.press("Enter");
  await terminal.shows(/─ m0 ─.* dismissed/);
  terminal.press("3");
  await terminal.shows(/─ All jobs ─[\s\S]*dismissed 1/);
  terminal.press("4");
  await terminal.shows(/No timers yet/);

  submit(":digest");
  await terminal.shows(/─ digest ─/);
  submit("p");
  await confirm(/Pause digest for 1h\?/);
  await until(async () => (await digests.counts()).isPaused, "the queue is paused");
  submit("e5");
  await confirm(/Change the limits of digest\?/);
  await until(async () => (await digests.status()).limits.concurrency === 5, "the limit has changed");
  await app.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "digest" })));
  terminal.press("Right");
  await terminal.shows(/\[waiting 1,000\]/);
  terminal.press("Enter");
  await terminal.shows(/Why it hasn't started[\s\S]*Queue .* is paused/);
  terminal.press("BSpace");
  await terminal.shows(/1 of 1,000/);
  terminal.press("X");
  await terminal.shows(/Cancel 1,000 jobs\?/);
  // A job that arrives after the count isn't part of the selection.
  await app.enqueue("digest", null, { id: "late" });
  submit("digest");
  await terminal.shows(/\[waiting 1\][\s\S]*› late/);
  terminal.press("p");
  await confirm(/Resume digest\?/);
  is((await app.jobs.finished("late")).state, "completed");
  terminal.press("Left", "Left");
  await terminal.shows(/\[completed 1\][\s\S]*› late/);
  terminal.press("c");
  await confirm(/Enqueue a copy of late\?/);
  await terminal.shows(/\[completed 2\]/);
  await app.shutdown();
});

terminalTest("handles a resize, switches views, and compacts the journal", async () => {
  terminal = new Terminal(tui);
  await terminal.shows(/● live/);
  terminal.resize(140, 40);
  await terminal.shows(/^─ Activity ─{100}/m);
  for (const [key, pattern] of [
    ["5", /Due in the next 1h 00m .* runs/],
    ["7", /Scheduler .* embedded[\s\S]*None attached/],
    ["6", /Live[\s\S]*RUN_SUCCEEDED +ticker/],
    ["?", /Keys[\s\S]*compact journal/],
  ] as const) {
    terminal.press(key);
    await terminal.shows(pattern);
  }
  terminal.press("Escape", ":");
  terminal.type("compact");
  terminal.press("Enter");
  await terminal.shows(/Write a checkpoint/);
  terminal.press("y");
  await terminal.shows(/Compacted: .* before, .* after/);
});

terminalTest("keeps the last data on screen when Kron exits, and reconnects", async () => {
  terminal = new Terminal(tui);
  await terminal.shows(/● live[\s\S]*Next up[\s\S]*ticker/);
  await runtime.kill();
  const lost = await terminal.shows(/Disconnected since/);
  match(lost, /✗ disconnected/);
  match(lost, /Status unknown[\s\S]*Next up/);
  terminal.press("4");
  await terminal.shows(/\[4 Timers\]/);
  runtime = await startRuntime(dataDir, 300);
  const reconnected = await terminal.shows(/● live[\s\S]*› endless/);
  ok(!/Disconnected|Kron isn't running/.test(reconnected));
});

terminalTest("shows a supervised app's restarts and memory, and reloads it", async () => {
  const supervised = await Supervised.ready();
  terminal = new Terminal(["tui", "--data-dir", supervised.dataDir]);
  await terminal.shows(/supervised .*● live/);
  terminal.press("7");
  await terminal.shows(new RegExp(`app-0 +${supervised.appPid} +ready +0 .* MiB`));
  const before = supervised.appPid;
  terminal.press("L");
  await terminal.shows(/Reload the app in a new process\?/);
  terminal.press("y");
  await terminal.shows(/App reloaded/);
  await terminal.shows(new RegExp(`app-0 +${before}`), false);
  terminal.close();
  await supervised.stop();
});

terminalTest("diagnoses a broken release at 80×24, and reloads its fix", async () => {
  const working = `
    await kron.schedule("nightly", { every: "1d" }, () => {});
    await kron.start();
    console.log("serving as", process.env.NODE_APP_INSTANCE);`;
  const supervised = superviseRelease(working, ["-i", "2"]);
  const [, pid] = await supervised.line(/app-1 \(pid (\d+)\) is ready/);
  await supervised.line(/serving as 0/);
  writeRelease(
    supervised.directory,
    'const cause = new Error("DATABASE_URL is not set");\nthrow new Error("Cannot connect", { cause });',
  );
  process.kill(Number(pid), "SIGKILL");

  terminal = new Terminal(["tui", "--data-dir", supervised.dataDir], { columns: 80, rows: 24 });
  await terminal.shows(/app-1 keeps crashing/);
  terminal.press("Enter");
  await terminal.shows(/EXIT.*› app-1 +- +backoff +\d+ +1 .*Error: Cannot connect.*Error: DATABASE_URL is not set/s);
  terminal.press("Enter");
  await terminal.shows(/ app-1 ─+┐.*Cannot connect.*Esc close/s);
  terminal.press("Enter", "Up");
  await terminal.shows(/› app-0 .*serving as 0/s);

  writeRelease(supervised.directory, working);
  terminal.press("L", "y");
  await terminal.shows(/App reloaded/);
  terminal.press("1");
  await terminal.shows(/No issues/);
  terminal.close();
  await supervised.stop();
});

terminalTest("the error panel shows an error's cause", async () => {
  const supervised = superviseRelease(`
    await kron.schedule("sync", { every: "1d", retry: false }, () => {
      throw new Error("fetch failed", { cause: new Error("ECONNREFUSED") });
    });
    await kron.start();
    await kron.timers.trigger("sync");`);
  await supervised.line(/fetch failed/);

  terminal = new Terminal(["tui", "--data-dir", supervised.dataDir]);
  await terminal.shows(/sync failed/);
  terminal.press("4");
  await terminal.shows(/› sync/);
  terminal.press("Enter");
  await terminal.shows(/\[sync\].*fetch failed/s);
  terminal.press("Enter");
  await terminal.shows(/fetch failed \(cause: ECONNREFUSED\).*\n.* at /);
  terminal.close();
  await supervised.stop();
});

for (const [name, signal, exit] of [
  ["SIGTERM", "SIGTERM", /exited with 143/],
  ["SIGHUP", "SIGHUP", /exited with 129/],
  ["an uncaught error", "SIGUSR2", /boom[\s\S]*exited with 1\b/],
] as const) {
  terminalTest(`restores the terminal on ${name}`, async () => {
    const throws = "data:text/javascript,process.on('SIGUSR2',()=>{throw%20new%20Error('boom')})";
    terminal = new Terminal(tui, { env: { NODE_OPTIONS: `--import=${throws}` } });
    await terminal.shows(/● live/);
    process.kill(terminal.pid, signal);
    await terminal.shows(exit);
    assertRestored();
  });
}

test.run();
