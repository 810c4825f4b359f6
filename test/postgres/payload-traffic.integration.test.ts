/**
 * What a new leader reads for the payloads that only the database has. Work that doesn't say which ones it's about to
 * need still succeeds, at a statement apiece, so only these counts can tell.
 */

import { deepStrictEqual as equal, ok } from "node:assert/strict";
import { createHash } from "node:crypto";
import type { Socket } from "node:net";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Relay } from "../support/link.ts";
import { batch, Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { addBacklog, isStandbyMessage } from "./backlog.ts";

const test = suite("payload traffic from PostgreSQL", 120_000);
const jobCount = 1_000;
const payloadBytes = 8_000;
/** The driver receives bytes as hex. */
const backlogWireBytes = 2 * jobCount * payloadBytes;
const ids = Array.from({ length: jobCount }, (_, at) => `job-${at}`);
/** Too far apart for a blocking read to take them for a search. */
const scatteredIds = ids.filter((_, at) => at % 25 === 0);
let server: PostgresServer;

test.skipRest(postgresMissing);
test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});
test.after(() => server.remove());

const payloadOf = (id: string, bytes = payloadBytes) => "".padEnd(bytes, createHash("sha256").update(id).digest("hex"));

/** Leaves what `add` enqueues in payload files. */
async function fill(schema: string, add: (kron: Kron) => Promise<unknown>): Promise<void> {
  await using kron = new Kron({ store: { url: server.url, schema, lease: "1h" }, logger: quiet });
  await kron.start();
  await add(kron);
  await kron.checkpoint();
}

async function addJobs(kron: Kron, options: object = {}): Promise<void> {
  const jobs = ids.map((id, at) => ({ task: "send", id, payload: payloadOf(id), priority: at % 25, ...options }));
  for (let first = 0; first < jobCount; first += 100) await kron.enqueueMany(jobs.slice(first, first + 100));
}

interface Seen {
  statements: number;
  isStandby: boolean;
}

/** Starts a process, and asserts that it and `work` read their payloads within the limits. */
async function checkTraffic(
  schema: string,
  limits: { readonly statements: number; readonly backlogs: number },
  work?: (kron: Kron, seen: Readonly<Seen>) => Promise<unknown>,
): Promise<void> {
  const relay = await Relay.to(server.port);
  const sockets = new Set<Socket>();
  const seen: Seen = { statements: 0, isStandby: false };
  relay.onRequest = (chunk, _, serverSocket) => {
    sockets.add(serverSocket);
    if (chunk.includes("as wanted")) seen.statements += 1;
  };

  const url = server.url.replace(`:${server.port}`, `:${relay.port}`);
  const info = (_: object, message: string): void => {
    seen.isStandby ||= isStandbyMessage(message);
  };
  const kron = new Kron({ store: { url, schema, lease: "1h" }, logger: { ...quiet, info } });
  try {
    await kron.start();
    await work?.(kron, seen);
  } finally {
    await kron.shutdown();
    relay.close();
  }

  const { statements } = seen;
  const backlogs = [...sockets].reduce((sum, { bytesRead }) => sum + bytesRead, 0) / backlogWireBytes;
  ok(statements > 0 && statements <= limits.statements, `It took ${statements} statements`);
  ok(backlogs <= limits.backlogs, `It read ${backlogs} times the backlog`);
}

function untilCount(kron: Kron, state: "completed" | "cancelled" | "missed", count: number): Promise<true> {
  return until(async () => (await kron.jobs.count({ task: "send", state })) === count, `${count} jobs are ${state}`);
}

test("a few jobs that run, and the replay of their results, only read their own payloads", async () => {
  await fill("few", (kron) => addJobs(kron, { after: "30d" }));
  await checkTraffic("few", { statements: 2, backlogs: 0.1 }, async (kron) => {
    await kron.jobs.promoteMany({ ids: scatteredIds });
    kron.task("send", () => undefined);
    await untilCount(kron, "completed", scatteredIds.length);
  });
  await checkTraffic("few", { statements: 1, backlogs: 0.1 });
});

test("a bulk cancel, and its replay, take one statement each", async () => {
  await fill("cancel", addJobs);
  await checkTraffic("cancel", { statements: 1, backlogs: 0.1 }, (kron) => kron.jobs.cancelMany({ ids: scatteredIds }));
  await checkTraffic("cancel", { statements: 1, backlogs: 0.1 });
});

test("a drain in another order reads each payload once", async () => {
  await fill("drain", addJobs);
  const intactIds = new Set<string>();
  await checkTraffic("drain", { statements: 16, backlogs: 1.2 }, async (kron) => {
    kron.task("send", { concurrency: 16 }, ({ jobId, payload }) => {
      if (payload === payloadOf(jobId)) intactIds.add(jobId);
    });
    await untilCount(kron, "completed", jobCount);
  });
  equal(intactIds.size, jobCount);
});

test("another queue's groups don't shrink what's read ahead", async () => {
  await fill("groups", async (kron) => {
    await addJobs(kron);
    await kron.enqueueMany(ids.map((group) => ({ task: "unhandled", group })));
  });
  await checkTraffic("groups", { statements: 16, backlogs: 1.2 }, async (kron) => {
    kron.task("send", () => undefined);
    await untilCount(kron, "completed", jobCount);
  });
});

test("a batch waits for all of its payloads", async () => {
  await fill("batches", addJobs);
  const sizes: number[] = [];
  await checkTraffic("batches", { statements: 16, backlogs: 1.2 }, async (kron) => {
    kron.task(
      "send",
      batch({ size: 100 }, (jobs) => void sizes.push(jobs.length)),
    );
    await untilCount(kron, "completed", jobCount);
  });
  equal(sizes, Array(jobCount / 100).fill(100));
});

test("a standby fetches the payloads of the jobs that finish together", async () => {
  const schema = "standby";
  await fill(schema, addJobs);
  await addBacklog({ store: { url: server.url, schema } });
  await using leader = new Kron({ store: { url: server.url, schema, lease: "1h" }, logger: quiet });
  await leader.start();

  await checkTraffic(schema, { statements: 1, backlogs: 0.1 }, async (kron, seen) => {
    await until(() => seen.isStandby, "it's the standby");
    await leader.jobs.cancelMany({ ids: scatteredIds });
    await until(() => seen.statements > 0, "it has begun to fetch");
    await leader.shutdown();
    await untilCount(kron, "cancelled", scatteredIds.length);
  });
});

test("a text search reads ahead", async () => {
  await fill("search", addJobs);
  await checkTraffic("search", { statements: 24, backlogs: 1.2 }, async ({ jobs }) => {
    const { items } = await jobs.list({ text: payloadOf("job-0", 64) });
    equal(
      items.map(({ id }) => id),
      ["job-0"],
    );
  });
});

test("a page of jobs takes one statement", async () => {
  await fill("page", addJobs);
  await checkTraffic("page", { statements: 1, backlogs: 0.1 }, async ({ jobs }) => {
    const { items } = await jobs.list({ limit: 40 });
    equal(items.filter(({ id, payload }) => payload === payloadOf(id)).length, 40);
  });
});

test("jobs that expire together read each payload once", async () => {
  await fill("expiry", async (kron) => {
    await kron.queue("send").pause();
    await addJobs(kron, { after: "30d", expireAfter: 1 });
  });
  await checkTraffic("expiry", { statements: 16, backlogs: 1.2 }, async (kron) => {
    await kron.jobs.promoteMany({ ids });
    await untilCount(kron, "missed", jobCount);
  });
});

test("abandoned children are cancelled in batches", async () => {
  await fill("children", async (kron) => {
    const children = ids.map((id) => ({ payload: payloadOf(id) }));
    kron.task("campaign", ({ invokeMany }) => invokeMany("emails", "send", children));
    await kron.enqueue("campaign", null, { id: "parent" });
    await until(async () => (await kron.jobs.count({ task: "send" })) === jobCount, "the children exist");
  });
  await checkTraffic("children", { statements: 16, backlogs: 1.2 }, async (kron) => {
    await kron.jobs.cancel("parent");
    await untilCount(kron, "cancelled", jobCount);
  });
});

test("a checkpoint moves the stragglers in batches", async () => {
  await fill("stragglers", addJobs);
  const listFiles = async () =>
    (await server.sql("select epoch from stragglers.snapshot where number = 0")).match(/\d+/g);
  const [original] = (await listFiles()) ?? [];

  await checkTraffic("stragglers", { statements: 16, backlogs: 1.2 }, async (kron) => {
    await kron.jobs.cancelMany({ ids: ids.filter((id) => !scatteredIds.includes(id)) });
    await until(async () => {
      await kron.enqueue("unhandled");
      await kron.checkpoint();
      return !(await listFiles())?.includes(original as string);
    }, "the first file is deleted");
  });
});

test.run();
