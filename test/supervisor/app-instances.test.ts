import * as assert from "uvu/assert";
import type { KronError } from "../../src/primitives/errors.ts";
import { AppInstances } from "../../src/supervisor/app-instances.ts";
import { type ChildPolicy, defaultChildPolicy, type ExitInfo } from "../../src/supervisor/child/child.ts";
import {
  type ChildProcesses,
  type ChildProcessHandle,
  type ChildProcessListener,
  formatReport,
} from "../../src/supervisor/child/child-driver.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("app instances");

test("suspends orphaning whenever no instance is ready", async () => {
  const rig = new Rig(2);
  rig.instances.start();
  assert.equal(rig.awaited, [true]);
  await rig.ready(1);
  assert.equal(rig.awaited, [true, false]);
  await rig.exit(1);
  assert.equal(rig.awaited, [true, false, true], "the other instance isn't ready yet");
  await rig.ready(0);
  await rig.ready(1);
  assert.equal(rig.awaited, [true, false, true, false]);
});

test("reloads instances one at a time, and stops at the first failure", async () => {
  const rig = await Rig.ready(3);
  const reloaded = rig.instances.reload().then(
    () => "all",
    (error: Error) => error.message,
  );
  await rig.settle();
  assert.equal(rig.counts(), [2, 1, 1]);
  await rig.ready(0);
  assert.equal(rig.counts(), [2, 2, 1]);
  await rig.exit(1);
  assert.match(await reloaded, /exited with code 7/);
  assert.equal(rig.counts(), [2, 2, 1]);
  assert.not.ok(rig.instances.hasFailed, "the old process is still running");
});

test("a reload replaces the running instances first, then starts one that exited with code 0", async () => {
  const rig = await Rig.ready(2);
  await rig.exit(0, { code: 0, signal: undefined, isFailure: false });
  const reloaded = rig.instances.reload();
  await rig.settle();
  assert.equal(rig.counts(), [1, 2]);
  await rig.ready(1);
  await reloaded;
  assert.equal(rig.counts(), [2, 2]);
});

test("isn't finished while an instance that a reload brought back is still running", async () => {
  const rig = await Rig.ready(2, { restart: "never" });
  let isFinished = false;
  void rig.instances.whenFinished().then(() => {
    isFinished = true;
  });
  await rig.exit(0);
  const reloaded = rig.instances.reload();
  await rig.ready(0);
  await rig.ready(1);
  await reloaded;
  await rig.exitFirst(1);
  await rig.exit(1);
  assert.not.ok(isFinished);
  await rig.exit(0);
  assert.ok(isFinished);
});

test("counts crashes until a process stays ready for a minute, or a reload succeeds", async () => {
  const rig = await Rig.ready(1);
  const crashes = () => rig.instances.views()[0]?.crashes;
  const crashAndRestart = async (): Promise<void> => {
    await rig.exit(0);
    await rig.clock.advance(0);
    await rig.ready(0);
    await rig.clock.advance(30_000);
  };

  await crashAndRestart();
  await crashAndRestart();
  assert.is(crashes(), 2);
  await rig.clock.advance(30_000);
  assert.is(crashes(), 0);
  await crashAndRestart();
  assert.is(crashes(), 1);

  await Promise.all([rig.instances.reload(), rig.ready(0)]);
  assert.is(crashes(), 0);
});

test("exit code 0 counts as a crash only if the process keeps exiting right away", async () => {
  const rig = await Rig.ready(1, { restart: "always" });
  const crashesAfterExits = async (uptimeMs: number) => {
    for (let exits = 0; exits < 3; exits++) {
      await rig.clock.advance(uptimeMs);
      await rig.exit(0, { code: 0, signal: undefined, isFailure: false });
      await rig.clock.advance(4_000);
      await rig.ready(0);
    }
    return rig.instances.views()[0]?.crashes;
  };

  assert.is(await crashesAfterExits(defaultChildPolicy.stableMs), 0);
  assert.is(await crashesAfterExits(0), 3);
});

test("reloads requested during a reload are coalesced into one more", async () => {
  const rig = await Rig.ready(1);
  const all = [rig.instances.reload(), rig.instances.reload(), rig.instances.reload()];
  await rig.settle();
  assert.equal(rig.counts(), [2]);
  await rig.ready(0);
  await all[0];
  await rig.settle();
  assert.equal(rig.counts(), [3]);
  await rig.ready(0);
  await Promise.all(all);
  assert.equal(rig.counts(), [3]);
});

test("a restart queued behind a reload still stops the old process first", async () => {
  const rig = await Rig.ready(1);
  const all = [rig.instances.reload(), rig.instances.reload(), rig.instances.restart()];
  await rig.ready(0);
  await rig.ready(0);
  assert.equal([rig.counts(), rig.signals()], [[3], [["term"]]]);
  await rig.exit(0);
  await rig.ready(0);
  await Promise.all(all);
  assert.equal(rig.counts(), [4]);
});

test("a reload queued behind a restart still starts the new process first", async () => {
  const rig = await Rig.ready(1);
  const all = [rig.instances.reload(), rig.instances.restart(), rig.instances.reload()];
  await rig.ready(0);
  await rig.exit(0);
  const [restarted] = rig.signals();
  await rig.ready(0);
  assert.equal([rig.counts(), restarted], [[4], []]);
  await rig.ready(0);
  await Promise.all(all);
});

test("each queued reload keeps its own mayRestart", async () => {
  const rig = await Rig.ready(1);
  void rig.instances.reload();
  const [old] = rig.signals();
  const strict = rig.instances.reload(false).catch((error: KronError) => error.code);
  rig.instances.reload(true).catch(() => undefined);
  await rig.ready(0);
  const blocked = { code: 1, signal: undefined, isFailure: true, isBlocked: true };
  await rig.exit(0, blocked);
  assert.equal([await strict, old], ["KRON_APP_FAILED", []]);
  await rig.exit(0, blocked);
  assert.equal(old, ["term"]);
});

test("restart() stops each process before starting its replacement", async () => {
  const rig = await Rig.ready(1);
  const restarted = rig.instances.restart();
  await rig.settle();
  assert.equal(rig.counts(), [1]);
  await rig.exit(0, { code: 0, signal: undefined, isFailure: false });
  assert.equal(rig.counts(), [2]);
  await rig.ready(0);
  await restarted;
});

test("preparing to stop disables restarts and leaves ready processes running", async () => {
  const rig = new Rig(2);
  rig.instances.start();
  await rig.ready(0);
  rig.instances.prepareStop();
  assert.equal(rig.signals(), [[], ["term"]]);
  await rig.exit(0);
  await rig.clock.advance("1m");
  assert.equal(rig.counts(), [1, 1]);
  const stopped = rig.instances.stop();
  await rig.exit(1);
  await stopped;
  await rig.instances.whenFinished();
});

test("force() kills all processes", async () => {
  const rig = await Rig.ready(2);
  rig.instances.force();
  assert.equal(rig.signals(), [["kill"], ["kill"]]);
});

test("reports an instance that failed permanently", async () => {
  const rig = await Rig.ready(1, { restart: "never" });
  await rig.exit(0);
  await rig.instances.whenFinished();
  assert.ok(rig.instances.hasFailed);
  assert.equal(rig.instances.views(), [
    { instance: 0, state: "failed", pid: undefined, restarts: 0, crashes: 0, lastExit: { code: 7, signal: null } },
  ]);
});

test("reloads an instance that exceeds its memory limit", async () => {
  const rig = await Rig.ready(2);
  rig.instances.onMemoryHigh(1, 300 * 1024 ** 2, 200 * 1024 ** 2);
  await rig.settle();
  assert.equal(rig.counts(), [1, 2]);
  assert.ok(rig.reports.some((line) => line.includes("app-1 (pid 101) is using 300 MiB")));
});

test("restarts an instance over its memory limit if the reload is blocked or it's using twice the limit", async () => {
  const signalsAfter = async (bytes: number, isBlocked: boolean): Promise<string[]> => {
    const rig = await Rig.ready(1);
    const [old = []] = rig.signals();
    rig.instances.onMemoryHigh(0, bytes, 100);
    await rig.exit(0, { code: 1, signal: undefined, isFailure: true, isBlocked });
    return old;
  };
  assert.equal(await signalsAfter(101, true), ["term"]);
  assert.equal(await signalsAfter(199, false), []);
  assert.equal(await signalsAfter(200, false), ["term"]);
});

test("a reload falls back to a restart only if that's allowed and the old process blocks the new one", async () => {
  const outcomeOf = async (mayRestart: boolean, isBlocked: boolean): Promise<string> => {
    const rig = await Rig.ready(1);
    const [old = []] = rig.signals();
    let hint = "";
    rig.instances.reload(mayRestart).catch((error: KronError) => {
      hint = error.hint?.includes("kron restart") ? "restart it" : "see the log";
    });
    await rig.exit(0, { code: 1, signal: undefined, isFailure: true, isBlocked });
    return `${old}${hint}`;
  };
  assert.is(await outcomeOf(true, true), "term");
  assert.is(await outcomeOf(true, false), "see the log");
  assert.is(await outcomeOf(false, true), "restart it");
});

test("doesn't restart an instance whose reload for memory succeeded", async () => {
  const rig = await Rig.ready(1);
  rig.instances.onMemoryHigh(0, 200, 100);
  await rig.ready(0);
  assert.equal(rig.signals(), [[]]);
});

test("a failed reload for memory doesn't fall back to a restart during a shutdown, or after a crash", async () => {
  const stopping = await Rig.ready(1);
  const [old] = stopping.signals();
  stopping.instances.onMemoryHigh(0, 200, 100);
  stopping.instances.prepareStop();
  await stopping.exit(0);
  assert.equal(old, []);

  const crashed = await Rig.ready(1, { restart: "never" });
  crashed.instances.onMemoryHigh(0, 200, 100);
  await crashed.exitFirst(0);
  await crashed.exit(0);
  assert.equal(crashed.counts(), [2]);
});

test("a shutdown ends a rolling reload, and rejects later ones", async () => {
  const rig = await Rig.ready(2);
  const { instances } = rig;
  const rolling = instances.reload();
  instances.prepareStop();
  const codes = [rolling, instances.reload(), instances.restart()].map((call) => call.catch(({ code }) => code));
  await rig.ready(0);

  assert.equal(rig.counts(), [2, 1]);
  assert.equal(await Promise.all(codes), Array(3).fill("KRON_APP_FAILED"));
});

test("a reload that ends during a shutdown doesn't start an instance that has exited", async () => {
  const rig = await Rig.ready(2);
  await rig.exitFirst(0);
  const reloaded = rig.instances.reload();
  rig.instances.prepareStop();
  await Promise.all([reloaded, rig.ready(1)]);
  assert.equal(rig.counts(), [1, 2]);
});

test("doesn't suspend orphaning for an app that won't be back", async () => {
  const failed = await Rig.ready(1, { restart: "never" });
  await failed.exit(0);
  assert.equal(failed.awaited, [true, false]);

  const stopping = await Rig.ready(2);
  void stopping.instances.stop();
  await stopping.exit(0);
  assert.equal(stopping.awaited, [true, false]);
});

test("neither an attached app nor another process is a reload's candidate", async () => {
  const { instances } = await Rig.ready(1);
  assert.is(instances.isCandidate(undefined), false);
  assert.is(instances.isCandidate({ pid: 1, signal: () => undefined }), false);
});

test("formats restart and failure reports", () => {
  const exit = { code: undefined, signal: "SIGSEGV", isFailure: true } as const;
  const lines = [
    formatReport(0, { kind: "restarting", delayMs: 0, failures: 1 }, undefined),
    formatReport(0, { kind: "restarting", delayMs: 2_000, failures: 3 }, undefined),
    formatReport(1, { kind: "reload-failed", reason: { kind: "exited", exit } }, 5),
    formatReport(1, { kind: "reload-failed", reason: { kind: "not-ready", timeoutMs: 5_000 } }, 5),
    formatReport(1, { kind: "reload-failed", reason: { kind: "not-running" } }, undefined),
    formatReport(0, { kind: "failed", reason: "crash-loop" }, undefined),
    formatReport(0, { kind: "failed", reason: "restarts-disabled" }, undefined),
    formatReport(
      0,
      { kind: "exited", exit: { code: undefined, signal: undefined, error: new Error("none"), isFailure: true } },
      5,
    ),
  ];
  assert.equal(lines, [
    "restarting app-0",
    "restarting app-0 in 2s after 3 failures",
    "app-1 wasn't reloaded: the new process was killed by SIGSEGV",
    "app-1 wasn't reloaded: the new process wasn't ready within 5s",
    "app-1 wasn't reloaded: it isn't running",
    "app-0 failed too many times and won't be restarted",
    "app-0 failed and won't be restarted",
    "app-0 failed to start: none",
  ]);
});

test.run();

class FakeProcesses implements ChildProcesses {
  readonly started: { readonly listener: ChildProcessListener; readonly signals: string[] }[] = [];
  readonly #instance: number;

  constructor(instance: number) {
    this.#instance = instance;
  }

  spawn(listener: ChildProcessListener): ChildProcessHandle {
    const signals: string[] = [];
    this.started.push({ listener, signals });
    return { pid: 100 + this.#instance, signal: (signal) => signals.push(signal) };
  }

  drain(): Promise<void> {
    return Promise.resolve();
  }

  interrupt(): Promise<void> {
    return Promise.resolve();
  }
}

class Rig {
  readonly clock = new VirtualClock();
  readonly awaited: boolean[] = [];
  readonly reports: string[] = [];
  readonly instances: AppInstances;
  readonly #processes: FakeProcesses[];

  constructor(count: number, policy: Partial<ChildPolicy> = {}) {
    this.#processes = Array.from({ length: count }, (_, instance) => new FakeProcesses(instance));
    this.instances = new AppInstances({
      processes: this.#processes,
      policy: { ...defaultChildPolicy, ...policy },
      clock: this.clock,
      report: (instance, report, pid) => this.reports.push(formatReport(instance, report, pid)),
      onAwaitedChange: (isAwaited) => this.awaited.push(isAwaited),
    });
  }

  static async ready(count: number, policy: Partial<ChildPolicy> = {}): Promise<Rig> {
    const rig = new Rig(count, policy);
    rig.instances.start();
    for (let instance = 0; instance < count; instance++) await rig.ready(instance);
    return rig;
  }

  /** Returns how many processes each instance has spawned. */
  counts(): number[] {
    return this.#processes.map(({ started }) => started.length);
  }

  signals(): string[][] {
    return this.#processes.map(({ started }) => started.at(-1)?.signals ?? []);
  }

  async ready(instance: number): Promise<void> {
    this.#processes[instance]?.started.at(-1)?.listener.ready();
    await this.settle();
  }

  async exit(instance: number, exit: ExitInfo = { code: 7, signal: undefined, isFailure: true }): Promise<void> {
    this.#processes[instance]?.started.at(-1)?.listener.exited(exit);
    await this.settle();
    await this.clock.advance(0);
  }

  /** Exits the instance's first process, which a reload has replaced. */
  async exitFirst(instance: number): Promise<void> {
    this.#processes[instance]?.started[0]?.listener.exited({ code: 0, signal: undefined, isFailure: false });
    await this.settle();
  }

  async settle(): Promise<void> {
    for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setImmediate(resolve));
  }
}
