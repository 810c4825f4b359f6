/**
 * Sends unusual keys, lone surrogates, huge strings and deep nesting through every entry point for data: in process,
 * from an attached process, and over HTTP.
 *
 * A call may be rejected with a typed error, but every accepted job must finish, ordinary jobs enqueued alongside it
 * must run exactly once, and a restart must show the same timers and history.
 */

import { deepStrictEqual, ok } from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { parseNodeFlags } from "../../src/host/nodes/node-options.ts";
import { ServerNode } from "../../src/host/nodes/server-node.ts";
import { type Callback, Kron, type Logger } from "../../src/index.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { adminToken } from "../client/server-rig.ts";
import { listAll } from "../support/list-all.ts";
import type { Seeded } from "../support/seeded.ts";
import type { Step } from "./sandbox.ts";

const callsPerRound = 12;

const oddKeys = [
  "__proto__",
  "toJSON",
  "constructor",
  "prototype",
  "hasOwnProperty",
  "toString",
  "valueOf",
  "then",
  "length",
  "",
];
const oddCharacters = ["\ud800", "\udc00", "\udc00\ud800", "🎉", "\0", "\ufeff", "\ufffd", "\u241f", '"', "\\"];
/** Just below the lengths at which strings are encoded differently or truncated. */
const paddings = [0, 0, 0, 1, 30, 59, 63, 99, 199, 999, 1_999, 4_095];

/** Repeated to 200,000 characters, these expose parsers and regular expressions that take quadratic time. */
const repeatedUnits = [
  "a",
  "1",
  " ",
  "1,",
  "*/1,",
  "1h",
  "a=",
  "a: '",
  '"',
  "\\",
  "a://",
  "a.",
  "-",
  "/",
  "\n",
  "%",
  "(",
];
const optionNames =
  "cron every at after starts ends timezone timeout jitter misfire retry expect tags http command module heartbeat".split(
    " ",
  );

/** Responds with the JSON in the request's query. */
const echoServer = createServer((request, response) => {
  const json = decodeURIComponent(request.url?.slice("/?".length) ?? "");
  response.setHeader("content-type", "application/json").end(json);
}).listen(0, "127.0.0.1");
await once(echoServer, "listening");

/** The methods that the fuzzer calls. Both `Kron` and `Client` have them. */
type Api = Pick<Kron, "enqueue" | "timers" | "schedule" | "pauseAll" | "resumeAll" | "list" | "jobs" | "status">;

interface Deployment {
  readonly api: Api;
  stop(): Promise<unknown>;
}

/** One round's state. `behaviors` says what the `odd` task does for each job, by the index in its payload. */
interface Round {
  readonly api: Api;
  readonly random: Seeded;
  readonly behaviors: Callback[];
  readonly id: string;
}

/** Each resolves once Kron has finished with the odd value. */
const entryPoints: Readonly<Record<string, (round: Round, value: unknown, text: string) => Promise<unknown>>> = {
  async payload({ api }, value) {
    const { result } = await (await api.enqueue("echo", { value } as object)).finished();
    // Results have a lower size limit than payloads.
    if (JSON.stringify(value).length < 5_000) deepStrictEqual(result, { value: wellFormed(value) });
  },
  result: (round, value) => runJob(round, "completed", () => value),
  thrown: (round, value) => runJob(round, "dead", () => Promise.reject(value)),
  error: (round, value, text) =>
    runJob(round, "dead", () => {
      throw Object.assign(new Error(text), { name: text, code: text, details: value });
    }),
  progress: (round, _, text) => runJob(round, "completed", ({ progress }) => progress(0.5, text)),
  log: (round, value, text) => runJob(round, "completed", ({ log }) => log.info(text, value as object)),
  id: async ({ api, id }, _, text) => (await api.enqueue("echo", null, { id: id + text })).finished(),
  tag: async ({ api }, _, text) => (await api.enqueue("echo", null, { tags: [text] })).finished(),
  task: ({ api, id }, _, text) => api.schedule(id, { task: text, onDead: text, after: "1h" }),
  options: ({ api, id }, value) => api.schedule(id, { task: "echo", after: "1h", ...(value as object) }),
  async option({ api, id, random }, value, text) {
    const name = random.pick(optionNames);
    const schedule = /^(cron|every|at|after)$/.test(name) ? {} : { cron: "0 3 29 2 *" };
    const target = /^(http|command|module)$/.test(name) ? {} : { task: "echo" };
    const option = random.pick([text, hugeString(random), value]);
    await api.schedule(id, { ...schedule, ...target, [name]: option } as Parameters<Api["schedule"]>[1] & {
      task: string;
    });
    await api.timers.cancel(id);
  },
  async calendar({ api, id, random }, value, text) {
    const times = [
      "0000-01-01T00:00",
      "1969-12-31T23:59:59",
      "2011-12-30T12:00",
      "2096-02-29T02:30",
      "9999-12-31T23:59",
    ];
    const odd = { [random.pick(["every", "starts", "ends"])]: random.pick([text, hugeString(random), value]) };
    await api.schedule(id, {
      task: "echo",
      every: random.pick(["1d", "9999w", "1mo", "9999y"]),
      timezone: random.pick(["UTC", "Pacific/Apia", "America/Adak"]),
      starts: random.pick(times),
      ends: random.pick([undefined, ...times]),
      ...(random.chance(0.3) && odd),
    });
    await api.timers.nextRuns(id);
    await api.timers.cancel(id);
  },
  async update({ api, id }, value) {
    await api.schedule(id, { task: "echo", after: "1h" });
    await api.timers.update(id, { payload: value as object });
  },
  async trigger({ api, id }, value, text) {
    await api.schedule(id, { task: "echo", every: "1h" });
    await (await api.timers.trigger(id, { payload: value as object, by: text })).finished();
  },
  pauseReason: ({ api }, _, text) => api.pauseAll({ reason: text }).then(() => api.resumeAll()),
  headers: ({ api, id }, value, text) =>
    api.schedule(id, {
      after: "1h",
      http: { url: "http://127.0.0.1/", headers: { [text]: "1", a: text }, body: value },
    }),
  body: ({ api, id }, value) => api.schedule(id, { after: "1h", http: { url: "http://127.0.0.1/", body: value } }),
  environment: ({ api, id }, _, text) => api.schedule(id, { after: "1h", command: ["true"], env: { [text]: text } }),
  async response({ api, id }, value) {
    const query = encodeURIComponent(JSON.stringify(value));
    await api.schedule(id, {
      after: 0,
      retry: false,
      http: `http://127.0.0.1:${(echoServer.address() as AddressInfo).port}/?${query}`,
    });
    await api.jobs.finished(id);
  },
  async module({ api, id, random }, value) {
    const payload = { json: JSON.stringify(value), fails: random.chance(0.5) };
    await api.schedule(id, {
      after: 0,
      retry: false,
      module: new URL("./echo-module.js", import.meta.url),
      export: "echo",
      payload,
    });
    deepStrictEqual((await api.jobs.finished(id)).state, payload.fails ? "dead" : "completed");
  },
};

export async function runRound(random: Seeded, step: Step): Promise<string> {
  const mode = random.pick(["embedded", "attached", "server"] as const);
  const dataDir = mkdtempSync(join(tmpdir(), "data-"));
  const behaviors: Callback[] = [];
  const executed: unknown[] = [];
  const errors: string[] = [];
  const logger = {
    ...quiet,
    error: (fields: object, message: string) => void errors.push(`${message} ${inspect(fields)}`),
  };
  const tasks: Record<string, Callback> = {
    echo: ({ payload }) => payload,
    odd: (context) => behaviors[context.payload as number]?.(context),
    bystander: ({ payload }) => void executed.push(payload),
  };
  const { api, stop } = await deploy(mode, dataDir, tasks, logger);
  for (let call = 0; call < callsPerRound; call++) {
    const [name, enter] = random.pick(Object.entries(entryPoints));
    const value = randomValue(random, 0);
    const text = random.chance(0.15) ? hugeString(random) : randomString(random);
    await step(`${mode}, ${name}: ${inspect([text, value], { depth: 5, maxStringLength: 80 })}`, async () => {
      const odd = enter({ api, random, behaviors, id: `t${call}` }, value, text).catch((error: unknown) => {
        if (!isKronError(error) || !/_INVALID$|FORBIDDEN/.test(error.code)) throw error;
      });
      await Promise.all([odd, api.enqueue("bystander", call).then((job) => job.finished())]);
      deepStrictEqual(
        errors.filter((message) => message.includes("invalid record")),
        [],
      );
    });
  }
  await step(`${mode}: restart`, async () => {
    const before = await readAll(api);
    await stop();
    // Without its snapshot, the restart replays the journal.
    if (random.chance(0.5)) removeSnapshots(dataDir);
    const restarted = await deploy(mode, dataDir, tasks, logger);
    deepStrictEqual(await readAll(restarted.api), before);
    await restarted.stop();
    deepStrictEqual(executed, [...Array(callsPerRound).keys()]);
    ok(Object.keys(Object.prototype).length === 0, "Object.prototype was polluted");
  });
  rmSync(dataDir, { recursive: true });
  return mode;
}

async function deploy(
  mode: string,
  dataDir: string,
  tasks: Record<string, Callback>,
  logger: Logger,
): Promise<Deployment> {
  const options = { logger, snapshot: "file" } as const;
  if (mode === "server") {
    const server = await ServerNode.start({
      dataDir,
      runtime: parseKronOptions(options),
      node: parseNodeFlags({ http: "127.0.0.1:0", clusterToken: adminToken }, {}),
      events: new EventEmitter(),
      wantsRoutineRuns: false,
      drainMs: 0,
      onStopRequested: () => undefined,
    });
    const client = new Client(server.url, { token: adminToken });
    const worker = new Worker(server.url, { token: adminToken, logger });
    for (const [name, handler] of Object.entries(tasks)) worker.task(name, handler);
    const working = worker.run();
    const stop = async () => {
      await Promise.all([worker.shutdown(), working]);
      client[Symbol.dispose]();
      await server.stop(0);
    };
    return { api: client as unknown as Api, stop };
  }
  const leader = mode === "attached" ? new Kron({ dataDir, ...options }) : undefined;
  await leader?.start();
  const kron = new Kron({ dataDir, ...options });
  for (const [name, handler] of Object.entries(tasks)) kron.task(name, handler);
  await kron.start({ attach: leader !== undefined });
  return { api: kron, stop: () => kron.shutdown().then(() => leader?.shutdown()) };
}

function removeSnapshots(dataDir: string): void {
  for (const name of readdirSync(dataDir)) {
    if (/snapshot|history/.test(name)) rmSync(join(dataDir, name), { recursive: true });
  }
}

async function runJob({ api, behaviors }: Round, state: string, behavior: Callback): Promise<void> {
  const job = await api.enqueue("odd", behaviors.push(behavior) - 1, { retry: false });
  deepStrictEqual((await job.finished()).state, state);
}

async function readAll(api: Api) {
  const timers = (await listAll(api)).map((view) => ({
    id: view.id,
    payload: view.payload,
    tags: view.tags,
    ...("options" in view ? { options: view.options, error: view.lastError } : { error: view.error }),
  }));
  return { timers, history: (await api.jobs.list({ state: ["completed", "dead"], limit: 100 })).items };
}

function hugeString(random: Seeded): string {
  return `${"".padEnd(200_000, random.pick(repeatedUnits))}!`;
}

function randomString(random: Seeded): string {
  if (random.chance(0.05)) return hugeString(random);
  if (random.chance(0.2)) return random.pick(oddKeys);
  return "x".repeat(random.pick(paddings)) + random.pick(oddCharacters) + random.pick(["", "x"]);
}

function randomValue(random: Seeded, depth: number): unknown {
  if (depth === 0 && random.chance(0.1)) {
    const levels = random.pick([8, 25, 26, 27, 28, 31, 1_000]);
    return JSON.parse(`${'{"a":'.repeat(levels)}1${"}".repeat(levels)}`);
  }
  if (depth === 3 || random.chance(depth === 0 ? 0.1 : 0.6)) {
    return random.chance(0.5) ? randomString(random) : random.pick([1, 0, null, true, "Object", 1e300]);
  }
  const values = Array.from({ length: random.int(0, 4) }, () => randomValue(random, depth + 1));
  if (random.chance(0.2)) return values;
  // Unlike an assignment, `fromEntries` creates an own `__proto__` property, as `JSON.parse` does.
  return Object.fromEntries(
    values.map((value) => [random.chance(0.8) ? random.pick(oddKeys) : randomString(random), value]),
  );
}

function wellFormed(value: unknown): unknown {
  if (typeof value === "string") return value.toWellFormed();
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(wellFormed);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key.toWellFormed(), wellFormed(item)]));
}
