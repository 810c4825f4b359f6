/** sd_notify messages when systemd is responsive, slow, or absent. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import type { Logger } from "../../src/ports.ts";
import { type NotifierDeps, ServiceNotifier, sdNotify } from "../../src/supervisor/service-notifier.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { NotifyReceiver, receiverSkipReason } from "./notify-receiver.ts";

const test = suite("service notifier");

interface Rig {
  readonly clock: VirtualClock;
  readonly sent: string[];
  readonly warnings: string[];
  readonly environment: Record<string, string | undefined>;
  readonly notifier: ServiceNotifier;
}

function createRig(variables: Record<string, string>, overrides: Partial<NotifierDeps> = {}): Rig {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const environment = { ...variables };
  const [sent, warnings]: [string[], string[]] = [[], []];
  const noop = (): void => undefined;
  const logger: Logger = { debug: noop, info: noop, error: noop, warn: (_f, message) => warnings.push(message) };
  const send = async (_address: string, lines: readonly string[]): Promise<void> => {
    sent.push(lines.join("|"));
  };
  const notifier = new ServiceNotifier({ environment, pid: 42, clock, logger, send, ...overrides });
  return { clock, sent, warnings, environment, notifier };
}

const address = { NOTIFY_SOCKET: "/run/notify" };

test("watchdog pings never push a state change out of the queue when systemd is slow", async () => {
  const sent: string[] = [];
  const resolvers: (() => void)[] = [];
  const send = (_address: string, [first = ""]: readonly string[]): Promise<void> => {
    sent.push(first);
    return new Promise((resolve) => resolvers.push(resolve));
  };
  const { notifier, clock } = createRig({ ...address, WATCHDOG_USEC: "200000" }, { send });
  notifier.watch(() => true);
  notifier.ready("Running");
  await clock.advance(2_000);
  notifier.close();
  while (resolvers.length > 0) await Promise.resolve(resolvers.shift()?.());
  assert.equal(sent, ["WATCHDOG=1", "READY=1", "WATCHDOG=1"]);
});

test("reports ready, reloading, stopping and status, and removes systemd's environment variables", async () => {
  const { notifier, sent, environment, clock } = createRig({
    ...address,
    WATCHDOG_USEC: "10",
    WATCHDOG_PID: "1",
    PATH: "/bin",
  });
  assert.equal(environment, { PATH: "/bin" });
  assert.ok(notifier.isEnabled);
  notifier.ready("2 timers\nMAINPID=1");
  notifier.status("3 timers");
  notifier.status("3 timers");
  notifier.reloading();
  notifier.stopping("bye");
  await clock.advance("1ms");
  assert.match(sent.splice(2, 1)[0] ?? "", /^RELOADING=1\|MONOTONIC_USEC=[1-9]\d*$/);
  assert.equal(sent, ["READY=1|STATUS=2 timers MAINPID=1", "STATUS=3 timers", "STOPPING=1|STATUS=bye"]);
});

test("does nothing without a socket", async () => {
  const { notifier, sent, clock } = createRig({ WATCHDOG_USEC: "1000000" });
  notifier.ready("x");
  notifier.watch(() => true);
  await clock.advance("10s");
  notifier.close();
  assert.equal([sent, notifier.isEnabled], [[], false]);
});

test("pings the watchdog at half its interval, only while healthy and only if the PID matches", async () => {
  const { notifier, sent, clock } = createRig({ ...address, WATCHDOG_USEC: "10000000", WATCHDOG_PID: "42" });
  let isAlive = true;
  notifier.watch(() => isAlive);
  notifier.watch(() => isAlive);
  await clock.advance("20s");
  assert.is(sent.filter((text) => text === "WATCHDOG=1").length, 5);
  isAlive = false;
  await clock.advance("60s");
  assert.is(sent.length, 5);
  isAlive = true;
  await clock.advance("5s");
  assert.is(sent.length, 6);
  notifier.close();
  await clock.advance("60s");
  assert.is(sent.length, 6);

  const other = createRig({ ...address, WATCHDOG_USEC: "10000000", WATCHDOG_PID: "43" });
  other.notifier.watch(() => true);
  await other.clock.advance("60s");
  assert.equal(other.sent, []);
  for (const WATCHDOG_USEC of ["-5", "soon"]) {
    const none = createRig({ ...address, WATCHDOG_USEC });
    none.notifier.watch(() => true);
    assert.equal(none.sent, []);
  }
});

test("pings a watchdog that names no PID", async () => {
  const { notifier, sent, clock } = createRig({ ...address, WATCHDOG_USEC: "10000000" });
  notifier.watch(() => true);
  await clock.advance("1s");
  assert.equal(sent, ["WATCHDOG=1"]);
});

test("sends messages one at a time, queues the newest 16, and warns once per outage", async () => {
  const sent: string[] = [];
  let settle: { resolve(): void; reject(error: Error): void } | undefined;
  const { notifier, clock, warnings } = createRig(address, {
    send: (_address, [line = ""]) => {
      sent.push(line);
      return new Promise((resolve, reject) => {
        settle = { resolve, reject };
      });
    },
  });
  for (let i = 0; i < 40; i++) notifier.status(String(i));
  assert.equal(sent, ["STATUS=0"]);
  for (let i = 0; i < 3; i++) {
    settle?.reject(new Error("no"));
    await clock.advance("1ms");
  }
  assert.equal([sent, warnings.length], [["STATUS=0", "STATUS=24", "STATUS=25", "STATUS=26"], 1]);
  settle?.resolve();
  await clock.advance("1ms");
  settle?.reject(new Error("no"));
  await clock.advance("1ms");
  assert.is(warnings.length, 2);
});

const skipReason = receiverSkipReason();
const title = "systemd-notify delivers messages intact, and fails when nothing is listening";
if (skipReason !== undefined) test.skip(title, skipReason);
else {
  test(title, async () => {
    const directory = mkdtempSync(join(tmpdir(), "kron-notify-"));
    const path = join(directory, "søcket");
    const receiver = await NotifyReceiver.listen(path);
    await sdNotify(path, ["READY=1", "STATUS=ünïcode"]);
    assert.is(receiver.messages[0], "READY=1|STATUS=ünïcode");
    await receiver.close();
    const errorMessage = await sdNotify(path, ["READY=1"]).catch((error: Error) => error.message);
    assert.match(errorMessage ?? "", /systemd-notify/);
    rmSync(directory, { recursive: true, force: true });
  });
}

test.run();
