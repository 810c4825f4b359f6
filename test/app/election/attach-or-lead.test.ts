import { is } from "uvu/assert";
import { attachOrLead } from "../../../src/app/election/attach-or-lead.ts";
import type { Runtime } from "../../../src/attach/runtime.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("attach or lead");
const runtime = {} as Runtime;
const { signal } = new AbortController();
/** A deadline that has passed before the first try, as it would for a suspended process. */
const expiredTimeoutMs = -1;

function failing(
  code: "KRON_NOT_LEADER" | "KRON_UNREACHABLE" | "KRON_STOPPED" | "KRON_DIR_LOCKED" | "KRON_STORE_FAILED",
) {
  return () => Promise.reject(new KronError(code, "Not now"));
}

test("opens a free directory even if the deadline has passed", async () => {
  is(
    await attachOrLead({ attach: failing("KRON_UNREACHABLE"), lead: async () => runtime }, signal, expiredTimeoutMs),
    runtime,
  );
});

test("keeps trying for longer than a leader's default drain timeout", async () => {
  const clock = new VirtualClock();
  const lead = () => (clock.monotonicMs() < 15_000 ? failing("KRON_DIR_LOCKED")() : Promise.resolve(runtime));
  const opened = attachOrLead({ attach: failing("KRON_STOPPED"), lead }, signal, undefined, clock);
  await Promise.all([opened, clock.advance("15s")]);
  is(await opened, runtime);
});

test("keeps trying if the leader is deposed while this process is joining", async () => {
  is(await attachOrLead({ attach: failing("KRON_NOT_LEADER"), lead: async () => runtime }, signal), runtime);
});

test("rejects after the deadline if it can neither attach nor lead", async () => {
  for (const code of ["KRON_UNREACHABLE", "KRON_STOPPED", "KRON_NOT_LEADER"] as const) {
    const strategies = { attach: failing(code), lead: failing("KRON_DIR_LOCKED") };
    is(await codeOf(() => attachOrLead(strategies, signal, expiredTimeoutMs)), "KRON_UNREACHABLE");
  }
});

test("names the service that reserved the directory if it doesn't start in time", async () => {
  const reserved = new KronError("KRON_DIR_LOCKED", "Reserved", { details: { service: "kron server start" } });
  const strategies = { attach: failing("KRON_UNREACHABLE"), lead: () => Promise.reject(reserved) };
  is(await attachOrLead(strategies, signal, expiredTimeoutMs).catch((error) => error), reserved);
});

test("rejects immediately on a permanent error", async () => {
  is(
    await codeOf(() => attachOrLead({ attach: failing("KRON_STORE_FAILED"), lead: async () => runtime }, signal)),
    "KRON_STORE_FAILED",
  );
  is(
    await codeOf(() =>
      attachOrLead({ attach: failing("KRON_UNREACHABLE"), lead: failing("KRON_STORE_FAILED") }, signal),
    ),
    "KRON_STORE_FAILED",
  );
});

test.run();
