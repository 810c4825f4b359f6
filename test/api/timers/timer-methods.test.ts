import { equal, is, match, ok } from "uvu/assert";
import { isKronError, type KronErrorCode } from "../../../src/primitives/errors.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer operations");

/** Asserts that the call rejects with `code`, and returns the error's message and hint. */
async function rejectionMessage(
  service: ServiceRig,
  name: string,
  params: unknown,
  code: KronErrorCode,
): Promise<string> {
  try {
    await service.call(name, params);
  } catch (error) {
    ok(isKronError(error, code), String(error));
    return `${error.message}; ${error.hint}`;
  }
  throw new Error(`Expected ${name} to reject`);
}

test("timer.get returns a timer, or null for an unknown ID with orNull", async () => {
  const service = new ServiceRig();
  await service.rig.add("slow", { every: "1m" }, () => new Promise(() => undefined));
  await service.rig.clock.advance("61s");
  equal(await service.call("timer.get", { id: "slow" }), service.rig.row("slow"));
  is(await service.call("timer.get", { id: "fast", orNull: true }), null);
});

test("suggests the closest match for an unknown ID", async () => {
  const service = new ServiceRig();
  await service.rig.add("nightly", { every: "1h" });
  for (const name of ["timer.get", "timer.pause", "timer.resume", "timer.cancel", "timer.trigger", "timer.next"]) {
    const message = await rejectionMessage(service, name, { id: "nigthly" }, "KRON_TIMER_NOT_FOUND");
    is(message, 'Timer "nigthly" not found; Did you mean "nightly"?', name);
  }
  match(await rejectionMessage(service, "timer.get", { id: "?" }, "KRON_TIMER_NOT_FOUND"), /`kron timer list`/);
  match(
    await rejectionMessage(service, "timer.get", { id: 5 }, "KRON_OPTION_INVALID"),
    /Expected id to be a string, got 5/,
  );
  match(await rejectionMessage(service, "timer.get", null, "KRON_OPTION_INVALID"), /got undefined/);
});

test("pause, resume and cancel change existing timers", async () => {
  const service = new ServiceRig();
  await service.rig.add("a", { every: "1h" });
  equal(await service.call("timer.pause", { id: "a" }), { id: "a", changed: true });
  equal(await service.call("timer.pause", { id: "a" }), { id: "a", changed: false });
  is(service.rig.view("a").state, "paused");
  equal(await service.call("timer.resume", { id: "a" }), { id: "a", changed: true });
  equal(await service.call("timer.cancel", { id: "a" }), { id: "a", changed: true });
  is(service.rig.view("a").state, "cancelled");
  match(await rejectionMessage(service, "timer.cancel", { id: "a", abort: "yes" }, "KRON_OPTION_INVALID"), /abort/);
});

test("a change sent right after a timer's creation waits for the creation", async () => {
  const service = new ServiceRig();
  const options = { every: "1h", command: ["true"] };
  const responses = ["schedule", "pause"].map((operation) =>
    service.call(`timer.${operation}`, operation === "pause" ? { id: "a" } : { id: "a", options }),
  );
  equal(await Promise.all(responses), [
    { id: "a", action: "created" },
    { id: "a", changed: true },
  ]);
  is(service.rig.view("a").state, "paused");
});

test("cancel with abort signals the active run to stop", async () => {
  const service = new ServiceRig();
  let aborted: unknown;
  await service.rig.add("a", { every: "1m" }, ({ signal }) => {
    return new Promise((_, reject) => {
      signal.addEventListener("abort", () => {
        aborted = signal.reason;
        reject(signal.reason);
      });
    });
  });
  await service.rig.clock.advance("61s");
  await service.call("timer.cancel", { id: "a", abort: true });
  ok(isKronError(aborted, "KRON_CANCELLED"));
});

test("trigger can override the payload", async () => {
  const service = new ServiceRig();
  const payloads: unknown[] = [];
  await service.rig.add("a", { every: "1h", payload: { own: 1 } }, ({ payload }) => payloads.push(payload));
  const response = (await service.call("timer.trigger", { id: "a", payload: { mine: [1n] } })) as Record<
    string,
    unknown
  >;
  equal([response.id, response.state], ["a", "running"]);
  match(String(response.runId), /^run_[0-9a-z]{10}$/);
  await service.call("timer.trigger", { id: "a" });
  equal(payloads, [{ mine: [1n] }, { own: 1 }]);
});

test("schedule accepts timers with a target and rejects callbacks with a hint", async () => {
  const service = new ServiceRig();
  const options = { cron: "0 * * * *", command: ["true"] };
  equal(await service.call("timer.schedule", { id: "c", options }), { id: "c", action: "created" });
  equal(await service.call("timer.schedule", { id: "c", options }), { id: "c", action: "unchanged" });
  const changed = { ...options, cron: "5 * * * *" };
  equal(await service.call("timer.schedule", { id: "c", options: changed }), { id: "c", action: "updated" });
  const message = await rejectionMessage(
    service,
    "timer.schedule",
    { id: "d", options: { every: "1h" } },
    "KRON_OPTION_INVALID",
  );
  match(message, /module, command or http.*Only an app /);
  const bad = { id: "d", options: { cron: "99 * * * *", command: ["x"] } };
  match(await rejectionMessage(service, "timer.schedule", bad, "KRON_CRON_INVALID"), /minute/);
  await rejectionMessage(service, "timer.schedule", { id: " ", options }, "KRON_ID_INVALID");
  await rejectionMessage(service, "timer.schedule", { id: "d" }, "KRON_OPTION_INVALID");
});

test("next returns the requested number of due times", async () => {
  const service = new ServiceRig();
  await service.rig.add("hourly", { cron: "0 * * * *" });
  await service.rig.add("once", { after: "5m" });
  const next = (await service.call("timer.next", { id: "hourly", count: 10_000 })) as number[];
  is(next.length, 10_000);
  ok(next.every((atMs, i) => i === 0 || atMs - (next[i - 1] ?? 0) === 3_600_000));
  is(((await service.call("timer.next", { id: "hourly" })) as number[]).length, 10);
  is(((await service.call("timer.next", { id: "once", count: 3 })) as number[]).length, 1);
  await rejectionMessage(service, "timer.next", { id: "once", count: 10_001 }, "KRON_OPTION_INVALID");
});

test("job.enqueue is atomic and deduplicates by ID", async () => {
  const service = new ServiceRig();
  const jobs = [{ task: "mail", payload: 1, id: "a" }, { task: "mail" }];
  const [a, other] = (await service.call("job.enqueue", { jobs })) as { id: string; isDuplicate: boolean }[];
  equal([a, other?.isDuplicate], [{ id: "a", isDuplicate: false }, false]);
  match(other?.id ?? "", /^mail:[\w-]{16}$/);
  equal(await service.call("job.enqueue", { jobs: jobs.slice(0, 1) }), [{ id: "a", isDuplicate: true }]);
  const partlyInvalid = [
    { task: "mail", id: "b" },
    { task: "mail", timeout: "soon" },
  ];
  match(await rejectionMessage(service, "job.enqueue", { jobs: partlyInvalid }, "KRON_DURATION_INVALID"), /timeout/);
  match(await rejectionMessage(service, "timer.get", { id: "b" }, "KRON_TIMER_NOT_FOUND"), /"b"/);
  match(
    await rejectionMessage(service, "job.enqueue", null, "KRON_OPTION_INVALID"),
    /an array of at most 10000 items, got undefined/,
  );
});

test.run();
