/** What a tenant reads must be the same whether or not it has neighbors, even ones that use the same names. */

import { equal, is, match, not } from "uvu/assert";
import { explainWait } from "../../src/api/health/explain-wait.ts";
import { listProcesses, startsOf } from "../../src/api/shared/processes.ts";
import { tenantSeparator } from "../../src/core/model/ids.ts";
import { encodeLimits } from "../../src/core/policy/queue-limits.ts";
import { findItem } from "../../src/engine/commands/find-item.ts";
import type { KronError } from "../../src/primitives/errors.ts";
import { codeOf } from "../support/runtimes.ts";
import { ServiceRig } from "../support/service-rig.ts";
import { suite } from "../support/suite.ts";
import { attemptRefOf, WorkerRig } from "../support/worker-rig.ts";

const test = suite("tenant isolation");

const idOf = (tenant: string, name: string): string => `${tenant}${tenantSeparator}${name}`;

const reads: readonly (readonly [name: string, input: object])[] = [
  ...["overview", "activity", "timeline", "timer.table", "failure.list", "process.list", "pause.list"]
    .concat("queue.list", "search", "health", "runtime.metrics")
    .map((name) => [name, { tenant: "acme" }] as const),
  ["job.table", { tenant: "acme", state: "waiting" }],
  ["job.removal", { tenant: "acme", query: "task:mail" }],
  ["queue.details", { tenant: "acme", queue: "mail" }],
  ["group.match", { tenant: "acme", queue: "mail", match: "" }],
  ["job.states", { tenant: "acme", ids: ["waiting", idOf("rival", "secret")] }],
  ["job.explain", { id: idOf("acme", "waiting") }],
  ["timer.get", { id: idOf("acme", "secret-of-the-neighbor") }],
];

async function addNeighbor(service: ServiceRig, tenant: string): Promise<void> {
  const work = new WorkerRig(service.rig);
  const jobs = ["done", "dead", "waiting", "secret"].map((id) => ({ id, task: "mail", priority: -5 }));
  await service.call("job.enqueue", { tenant, jobs: [...jobs, { task: "print" }] });
  await service.call("timer.schedule", {
    id: idOf(tenant, "secret-of-the-neighbor"),
    options: { task: "fax", every: "1h" },
  });

  const tags = [["mail", "secret"]] as const;
  const worker = { id: "w", tenant, tasks: ["mail", "scan", "fax"], tags, leaseMs: 3_600_000 };
  await service.rig.settle(work.api.registerWorker(worker));
  for (const outcome of ["succeeded", "failed"] as const) {
    const attempt = attemptRefOf(await work.claimOne("w", { tenant, tasks: worker.tasks }));
    const report = { ...attempt, outcome, error: { message: "boom" }, noRetry: true };
    await service.rig.settle(work.api.report("w", tenant, [report]));
  }

  await service.call("timer.trigger", { id: idOf(tenant, "secret-of-the-neighbor") });
  await service.call("queue.pause", { tenant, queue: "print" });
  await service.call("all.pause", { tenant });
}

async function readAsTenant(neighbors: readonly string[]): Promise<unknown[]> {
  const service = new ServiceRig({ start: "2026-01-01T00:10:00Z" });
  await service.call("job.enqueue", { tenant: "acme", jobs: [{ id: "waiting", task: "mail" }] });
  // Attempts are only counted once someone has asked for metrics.
  await service.call("runtime.metrics");
  for (const tenant of neighbors) await addNeighbor(service, tenant);

  await service.call("job.enqueue", { tenant: "acme", jobs: [{ id: "later", task: "mail" }] });
  await service.call("job.change", { tenant: "acme", action: "prioritize", ids: ["later"] });
  await service.rig.clock.advance("30m");

  const results: unknown[] = [];
  for (const [name, input] of reads) {
    const result = service.call(name, input);
    results.push(await (name === "timer.get" ? result.catch((error: KronError) => error.hint) : result));
  }

  // How long a scan took is measured in real time.
  return JSON.parse(JSON.stringify(results, (key, value) => (key === "scanMs" ? 0 : value)));
}

test("a neighbor changes nothing that a tenant reads", async () => {
  const alone = await readAsTenant([]);
  const withNeighbor = await readAsTenant(["rival"]);

  for (const [index, [name]] of reads.entries()) equal(withNeighbor[index], alone[index], name);
});

test("a tenant can't depend on another's job, or read its dependencies", async () => {
  const service = new ServiceRig();
  await service.call("job.enqueue", { jobs: [{ id: "first", task: "mail" }] });
  const attempt = attemptRefOf(await new WorkerRig(service.rig).claimOne("w"));
  const jobs = [{ task: "mail", dependsOn: ["first"] }];

  is(await codeOf(() => service.call("job.enqueue", { tenant: "acme", jobs })), "KRON_DEPENDENCY_INVALID");
  is(await codeOf(() => service.call("run.dependencies", { ...attempt, tenant: "acme" })), "KRON_RUN_NOT_FOUND");
  is(await codeOf(() => service.call("run.dependencies", attempt)), "none");
});

test("a tenant sees neither the shared processes nor a shared queue's groups", async () => {
  const service = new ServiceRig();
  service.rig.task("mail", () => undefined);
  await service.call("queue.update", { queue: "mail", group: "secret", limits: { groupConcurrency: 1 } });

  match(JSON.stringify(await service.call("queue.get", { queue: "mail" })), "secret");
  not.match(JSON.stringify(await service.call("queue.get", { queue: "mail", tenant: "acme" })), "secret");

  const control = { leaderView: async () => ({ nodes: [] }) } as never;
  const { processes, cluster } = await listProcesses({ ...service.runtime, cluster: () => control }, "acme");
  equal([processes, cluster], [[], undefined]);
});

test("a late job's explanation names nobody else's processes or tasks", async () => {
  const service = new ServiceRig({ concurrency: 1 });
  const { rig } = service;
  for (const task of ["secret", "mail"]) rig.task(task, () => rig.sleep(60_000));
  await service.call("job.enqueue", { tenant: "rival", jobs: [{ task: "secret" }] });
  await service.call("job.enqueue", { tenant: "acme", jobs: [{ id: "late", task: "mail" }] });
  const { state } = rig.engine;
  const timer = state.items.reference(findItem(state, idOf("acme", "late")));

  for (const [tenant, cause] of [
    ["rival", "waiting"],
    [null, "no-process"],
  ] as const) {
    const silent = { tenant, name: "secret", tasks: ["mail"], state: "unresponsive" } as never;
    const explanation = explainWait(rig.engine, [silent], { tenant: "acme", task: "mail" }, timer);

    is(explanation.cause, cause);
    not.match(explanation.reason ?? "", "secret");
  }
});

test("a tenant sees restarts without their processes' names", async () => {
  const { rig } = new ServiceRig({ hasNames: true });
  await rig.clock.advance("1m");
  rig.restart();
  await rig.clock.settle();

  match(JSON.stringify(startsOf(rig.engine.state, null)), "host");
  not.match(JSON.stringify(startsOf(rig.engine.state, "acme")), "host");
});

test("a misspelled task isn't corrected to someone else's", async () => {
  const service = new ServiceRig();
  const { engine } = service.rig;
  service.rig.task("secret", () => undefined);
  await service.call("job.enqueue", { tenant: "acme", jobs: [{ id: "late", task: "secrets" }] });
  const timer = engine.state.items.reference(findItem(engine.state, idOf("acme", "late")));

  equal(explainWait(engine, [], { tenant: "acme", task: "secrets" }, timer), { cause: "no-process" });
});

test("a tenant can't finish another's run, even under its worker's name", async () => {
  const service = new ServiceRig();
  const work = new WorkerRig(service.rig);
  await service.call("job.enqueue", { tenant: "rival", jobs: [{ task: "mail" }] });
  const report = { ...attemptRefOf(await work.claimOne("w")), outcome: "succeeded" } as const;

  for (const tenant of ["acme", null])
    is((await service.rig.settle(work.api.report("w", tenant, [report])))[0]?.ok, false, String(tenant));
});

test("a tenant's queue only has slots of its own in that tenant's workers", async () => {
  const service = new ServiceRig();
  const work = new WorkerRig(service.rig);
  const { queues } = service.rig.engine;
  const media = (task: string) => ["media", [task], ...encodeLimits({ concurrency: 100 })] as const;
  const slots = () =>
    Array.from(queues.processes(), ({ worker }) => queues.concurrencyOf(queues.of("resize", "acme"), worker));

  queues.declare(media("encode"));
  for (const worker of [{ tenant: null }, { tenant: "acme", queues: [media("resize")] }])
    await service.rig.settle(work.api.registerWorker({ id: "w", tasks: ["resize"], ...worker }));
  equal(slots(), [0, 0, 100]);

  await service.call("queue.update", { tenant: "acme", queue: "media", limits: { concurrency: 10_000 } });
  equal(slots(), [0, 0, 10_000]);
});

test("a tenant isn't told the names of the shared processes that could run its jobs", async () => {
  const service = new ServiceRig();
  const work = new WorkerRig(service.rig);
  for (const tenant of [null, "acme"])
    await service.rig.settle(work.api.registerWorker({ id: `${tenant ?? "internal"}-host`, tenant, tasks: ["mail"] }));
  await service.call("job.enqueue", { tenant: "acme", jobs: [{ id: "a", task: "mail" }] });
  const hostsIn = async (name: string, input: object) =>
    JSON.stringify(await service.call(name, input)).match(/\w+-host/g);

  equal(await hostsIn("queue.details", { tenant: "acme", queue: "mail" }), ["acme-host"]);
  equal(await hostsIn("job.explain", { id: idOf("acme", "a") }), null);
  equal(await hostsIn("queue.details", { queue: "mail" }), ["internal-host", "acme-host"]);
});

test.run();
