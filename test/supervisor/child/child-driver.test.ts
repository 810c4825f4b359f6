import * as assert from "uvu/assert";
import { defaultDrainMs } from "../../../src/core/options/option-parser.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import {
  type ChildPolicy,
  type ChildReport,
  defaultChildPolicy,
  type ExitInfo,
} from "../../../src/supervisor/child/child.ts";
import {
  ChildDriver,
  type ChildProcesses,
  type ChildProcessHandle,
  type ChildProcessListener,
} from "../../../src/supervisor/child/child-driver.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { assertRejects } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("child driver");

const crash: ExitInfo = { code: 7, signal: undefined, isFailure: true };

test("starts a child, marks it ready, and stops it", async () => {
  const rig = new Rig();
  rig.driver.start();
  rig.driver.start();
  assert.is(rig.processes.length, 1);
  rig.last.listener.ready();
  assert.is(rig.driver.state, "ready");
  assert.is(rig.driver.current, rig.last);
  const stopped = rig.driver.stop();
  assert.equal(rig.last.signals, ["term"]);
  rig.last.exit();
  await stopped;
  assert.equal(rig.reports, ["ready", "exited", "stopped"]);
  assert.ok(rig.driver.isFinished);
  assert.is(rig.clock.pendingTimeouts, 0);
});

test("kills a child that ignores a stop request, and repeats the kill if necessary", async () => {
  const rig = await ready();
  const stopped = rig.driver.stop();
  await rig.clock.advance(defaultDrainMs - 1);
  assert.equal(rig.last.signals, ["term"]);
  await rig.clock.advance(1);
  assert.equal(rig.last.signals, ["term", "kill"]);
  await rig.clock.advance(defaultDrainMs);
  assert.equal(rig.last.signals, ["term", "kill", "kill"]);
  rig.last.exit({ code: undefined, signal: "SIGKILL", isFailure: true });
  await stopped;
});

test("restarts a child that isn't ready in time", async () => {
  const rig = new Rig();
  rig.driver.start();
  await rig.clock.advance(30_000);
  assert.equal(rig.last.signals, ["term"]);
  rig.last.exit();
  await rig.clock.advance(0);
  assert.is(rig.processes.length, 2);
  assert.equal(rig.reports, ["not-ready", "exited", "restarting"]);
  assert.is(rig.driver.restartCount, 1);
});

test("backs off on repeated failures, then gives up", async () => {
  const rig = new Rig({ maxRestarts: 3 });
  rig.driver.start();
  const finished = rig.driver.whenFinished();
  for (const delayMs of [0, 1_000, 2_000]) {
    const count = rig.processes.length;
    rig.last.exit(crash);
    if (delayMs > 0) await rig.clock.advance(delayMs - 1);
    assert.is(rig.processes.length, count);
    await rig.clock.advance(Math.min(1, delayMs));
    assert.is(rig.processes.length, count + 1);
  }
  rig.last.exit(crash);
  await finished;
  assert.is(rig.driver.state, "failed");
  assert.is(rig.processes.length, 4);
});

test("reload() replaces the process, and stops the old one once it has drained", async () => {
  const rig = await ready();
  const [old] = rig.processes as [FakeProcess];
  const reloaded = rig.driver.reload();
  assert.is(rig.processes.length, 2);
  assert.is(rig.driver.current, old, "the old process serves until the new one is ready");
  rig.last.listener.ready();
  await reloaded;
  assert.is(rig.driver.current, rig.last);
  assert.equal(rig.drained.length, 1);
  assert.equal(old.signals, [], "the old process is still draining");
  rig.drained[0]?.();
  await rig.clock.advance(0);
  assert.equal(old.signals, ["term"]);
  old.exit();
  assert.is(rig.driver.state, "ready", "a replaced process's exit isn't a failure");
  assert.is(rig.clock.pendingTimeouts, 0);
});

test("a replaced process gets one stop timeout to drain and another to exit", async () => {
  const rig = await ready();
  const [old] = rig.processes as [FakeProcess];
  const reloaded = rig.driver.reload();
  rig.last.listener.ready();
  await reloaded;
  await rig.clock.advance(defaultDrainMs - 1);
  assert.equal([old.signals, rig.interrupted], [[], []]);
  await rig.clock.advance(1);
  assert.equal([old.signals, rig.interrupted.length], [[], 1], "its runs are cleaning up");
  await rig.finishInterrupt();
  await rig.clock.advance(defaultDrainMs - 1);
  assert.equal(old.signals, ["term"]);
  await rig.clock.advance(1);
  assert.equal(old.signals, ["term", "kill"]);
  const stopped = rig.driver.stop();
  rig.last.exit();
  assert.not.ok(rig.driver.isFinished, "one process is left");
  old.exit();
  await stopped;
});

test("a failed reload() rejects with the reason and keeps the old process", async () => {
  const rig = await ready();
  const [old] = rig.processes as [FakeProcess];
  const exited = rig.driver.reload();
  rig.last.exit(crash);
  await assertRejects(exited, "KRON_APP_FAILED", /exited with code 7/);
  assert.is(rig.driver.current, old);

  const late = assertRejects(rig.driver.reload(), "KRON_APP_FAILED", /wasn't ready within 30s/);
  const [, , slow] = rig.processes as [FakeProcess, FakeProcess, FakeProcess];
  await rig.clock.advance(30_000);
  await late;
  assert.is(rig.driver.current, old);
  assert.equal(slow.signals, [], "it may have taken runs or connections");
  rig.drained[0]?.();
  await rig.clock.advance(0);
  assert.equal([slow.signals, rig.interrupted], [["term"], []]);
  await rig.clock.advance(defaultDrainMs);
  assert.equal(slow.signals, ["term", "kill"]);
  assert.is(rig.driver.state, "ready");
});

test("an app that never signals readiness can be restarted but not reloaded, and the hint offers both remedies", async () => {
  const rig = new Rig({ waitReady: false });
  rig.driver.start();
  await rig.clock.advance(30_000);
  const old = rig.last;
  const reloaded = rig.driver.reload().catch((error: unknown) => error);
  await rig.clock.advance(30_000);
  const error = await reloaded;
  assert.is(rig.driver.current, old);

  const restarted = rig.driver.restart();
  old.exit();
  await rig.clock.advance(30_000);
  await restarted;
  assert.is(rig.driver.current, rig.last);

  const hint = isKronError(error, "KRON_APP_FAILED") ? String(error.hint) : "";
  assert.match(hint, 'process.send("ready")');
  assert.match(hint, "kron restart");
});

test("a reload continues when the old process dies during it", async () => {
  const rig = await ready();
  const [old] = rig.processes as [FakeProcess];
  const reloaded = rig.driver.reload();
  old.exit(crash);
  assert.is(rig.processes.length, 2);
  rig.last.listener.ready();
  await reloaded;
  assert.is(rig.driver.state, "ready");
  assert.equal(rig.reports, ["ready", "exited", "ready"]);
});

test("restart() drains and stops the process before starting another", async () => {
  const rig = await ready();
  const restarted = rig.driver.restart();
  assert.equal([rig.drained.length, rig.last.signals], [1, []]);
  rig.drained[0]?.();
  await rig.clock.advance(0);
  assert.equal([rig.processes.length, rig.last.signals], [1, ["term"]]);
  rig.last.exit();
  assert.is(rig.processes.length, 2);
  rig.last.listener.ready();
  await restarted;
});

test("restart() gives the process one stop timeout to drain and another to exit", async () => {
  const rig = await ready();
  const restarted = rig.driver.restart();
  await rig.clock.advance(defaultDrainMs - 1);
  assert.equal([rig.last.signals, rig.interrupted], [[], []]);
  await rig.clock.advance(1);
  assert.equal([rig.last.signals, rig.interrupted.length], [[], 1], "its runs are cleaning up");
  await rig.finishInterrupt();
  await rig.clock.advance(defaultDrainMs - 1);
  assert.equal(rig.last.signals, ["term"]);
  await rig.clock.advance(1);
  assert.equal(rig.last.signals, ["term", "kill"]);
  rig.last.exit(crash);
  rig.last.listener.ready();
  await restarted;
  void rig.driver.stop();
  rig.last.exit();
  assert.is(rig.clock.pendingTimeouts, 0);
});

test("restart() rejects if the new process dies, and reload() rejects while stopping", async () => {
  const rig = await ready();
  const restarted = rig.driver.restart();
  rig.last.exit();
  rig.last.exit(crash);
  await assertRejects(restarted, "KRON_APP_FAILED", /exited during startup/);
  void rig.driver.stop();
  await assertRejects(rig.driver.reload(), "KRON_APP_FAILED", /isn't running/);
});

test("force() kills all processes, including replaced ones", async () => {
  const rig = await ready();
  const [old] = rig.processes as [FakeProcess];
  const reloaded = rig.driver.reload();
  rig.last.listener.ready();
  await reloaded;
  const finished = rig.driver.whenFinished();
  rig.driver.force();
  assert.equal([old.signals, rig.last.signals], [["kill"], ["kill"]]);
  old.exit();
  rig.last.exit();
  await finished;
  await rig.clock.advance(60_000);
  assert.equal(old.signals, ["kill"], "no signal is sent after the exit");
});

test("reloads only once when memory stays high", async () => {
  const rig = await ready();
  void rig.driver.onMemoryHigh(5_000);
  void rig.driver.onMemoryHigh(6_000);
  assert.is(rig.processes.length, 2);
  assert.is(rig.driver.state, "reloading");
});

test("high memory is ignored unless the process is ready", async () => {
  const rig = new Rig();
  rig.driver.start();
  const error = rig.driver.onMemoryHigh(5_000);
  rig.last.exit(crash);
  assert.is(await error, undefined);
});

test("a discarded process that becomes ready doesn't promote its successor", async () => {
  const rig = await ready();
  void rig.driver.reload();
  const discarded = rig.last;
  void rig.driver.reload();
  discarded.listener.ready();
  assert.is(rig.driver.state, "reloading");
});

test("forgets a process that exits before it has drained", async () => {
  for (const method of ["reload", "restart"] as const) {
    for (const isNextReady of [true, false]) {
      const rig = await ready();
      const old = rig.last;
      void rig.driver[method]();
      if (isNextReady) rig.last.listener.ready();
      old.exit();
      rig.last.listener.ready();
      rig.drained[0]?.();

      await rig.clock.advance(0);
      assert.equal([old.signals, rig.clock.pendingTimeouts], [[], 0], method);
    }
  }

  const rig = await ready();
  void rig.driver.restart();
  rig.last.exit();
  rig.last.listener.ready();
  void rig.driver.restart();
  rig.drained[0]?.();
  await rig.clock.advance(0);
  assert.equal(rig.last.signals, [], "the end of its drain doesn't cut its successor's short");
});

test("stop() waits for a replaced process too", async () => {
  const rig = await ready();
  const old = rig.last;
  void rig.driver.reload();
  rig.last.listener.ready();
  const isFinished = rig.driver.stop().then(() => rig.driver.isFinished);
  rig.last.exit();
  await rig.clock.advance(0);
  old.exit();
  assert.is(await isFinished, true);
});

test.run();

class FakeProcess implements ChildProcessHandle {
  readonly signals: string[] = [];
  readonly pid: number;
  readonly listener: ChildProcessListener;

  constructor(pid: number, listener: ChildProcessListener) {
    this.pid = pid;
    this.listener = listener;
  }

  signal(signal: "term" | "kill"): void {
    this.signals.push(signal);
  }

  exit(exit: ExitInfo = { code: 0, signal: undefined, isFailure: false }): void {
    this.listener.exited(exit);
  }
}

class Rig implements ChildProcesses {
  readonly clock = new VirtualClock();
  readonly processes: FakeProcess[] = [];
  readonly drained: (() => void)[] = [];
  readonly interrupted: (() => void)[] = [];
  readonly reports: ChildReport["kind"][] = [];
  readonly driver: ChildDriver;

  constructor(policy: Partial<ChildPolicy> = {}) {
    this.driver = new ChildDriver({
      processes: this,
      policy: { ...defaultChildPolicy, ...policy },
      clock: this.clock,
      report: ({ kind }) => this.reports.push(kind),
    });
  }

  get last(): FakeProcess {
    return this.processes.at(-1) as FakeProcess;
  }

  spawn(listener: ChildProcessListener): ChildProcessHandle {
    const process = new FakeProcess(100 + this.processes.length, listener);
    this.processes.push(process);
    return process;
  }

  drain(): Promise<void> {
    return new Promise((resolve) => this.drained.push(resolve));
  }

  interrupt(): Promise<void> {
    return new Promise((resolve) => this.interrupted.push(resolve));
  }

  /** Lets the interrupted runs take two seconds to stop. */
  async finishInterrupt(): Promise<void> {
    await this.clock.advance(2_000);
    this.interrupted.shift()?.();
    await this.clock.advance(0);
  }
}

async function ready(): Promise<Rig> {
  const rig = new Rig();
  rig.driver.start();
  rig.last.listener.ready();
  return rig;
}
