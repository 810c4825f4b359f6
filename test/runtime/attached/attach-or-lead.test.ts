import { is } from "uvu/assert";
import { KronError } from "../../../src/primitives/errors.ts";
import { joinOrHold } from "../../../src/runtime/attached/attach-or-lead.ts";
import type { Runtime } from "../../../src/runtime/runtime.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("runtime/join-or-hold");
const runtime = {} as Runtime;
const { signal } = new AbortController();
/** Over before the first try, as for a process that was frozen. */
const noTime = -1;

function failing(code: "KRON_UNREACHABLE" | "KRON_STOPPED" | "KRON_DIR_LOCKED" | "KRON_STORE_FAILED") {
  return () => Promise.reject(new KronError(code, "Not now"));
}

test("opens a free directory although the time is over, because the process was frozen", async () => {
  is(await joinOrHold({ join: failing("KRON_UNREACHABLE"), hold: async () => runtime }, signal, noTime), runtime);
});

test("waits for a process that gives its runs the default time of a shutdown", async () => {
  const clock = new VirtualClock();
  const hold = () => (clock.monotonicMs() < 15_000 ? failing("KRON_DIR_LOCKED")() : Promise.resolve(runtime));
  const opened = joinOrHold({ join: failing("KRON_STOPPED"), hold }, signal, undefined, clock);
  await Promise.all([opened, clock.advance("15s")]);
  is(await opened, runtime);
});

test("rejects when the time is over and neither is possible", async () => {
  const ways = { join: failing("KRON_UNREACHABLE"), hold: failing("KRON_DIR_LOCKED") };
  is(await codeOf(() => joinOrHold(ways, signal, noTime)), "KRON_UNREACHABLE");
});

test("names the service that has reserved the directory, if it does not come in time", async () => {
  const reserved = new KronError("KRON_DIR_LOCKED", "Reserved", { details: { service: "kron server start" } });
  const ways = { join: failing("KRON_UNREACHABLE"), hold: () => Promise.reject(reserved) };
  is(await joinOrHold(ways, signal, noTime).catch((error) => error), reserved);
});

test("rejects at once with an error that will not pass", async () => {
  is(
    await codeOf(() => joinOrHold({ join: failing("KRON_STORE_FAILED"), hold: async () => runtime }, signal)),
    "KRON_STORE_FAILED",
  );
  is(
    await codeOf(() => joinOrHold({ join: failing("KRON_UNREACHABLE"), hold: failing("KRON_STORE_FAILED") }, signal)),
    "KRON_STORE_FAILED",
  );
});

test.run();
