/** An app with every kind of data in its folder, and what people do to that folder. */

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { KronOptions } from "../../../src/index.ts";
import { loadSyncMarker } from "../../../src/journal/inspect.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { isKronError, Kron } from "../../support/shipped.ts";

const range = (count: number, name: string) => Array.from({ length: count }, (_, at) => `${name}-${at}`);
const payloadOf = (id: string) =>
  createHash("shake256", { outputLength: id.startsWith("large") ? 48_000 : 60 })
    .update(id)
    .digest("base64");

/** Enough large payloads for payload files. */
const waiting = [...range(10, "wait"), ...range(80, "large")];
/** These are only in the journal. */
const tail = [...range(3, "tail"), "large-tail"];
const finished = [...range(5, "done"), "done-tail"];

let serial = 0;

export function sh(script: string, ...args: string[]): void {
  execFileSync("sh", ["-c", script, "sh", ...args], { stdio: "pipe" });
}

export function newPath(): string {
  return join(scratchDirectory(), "data");
}

export function clone(from: string, to = newPath()): string {
  sh('cp -a "$1" "$2" && rm -f "$2/kron.sock"', from, to);
  return to;
}

export class FolderApp {
  readonly kron: Kron;
  readonly folder: string;

  private constructor(folder: string, options: KronOptions) {
    this.folder = folder;
    this.kron = new Kron({ dataDir: folder, logger: quiet, ...options });
    this.kron.task("ping", () => "pong");
    this.kron.task("run-id", ({ runId }) => runId);
    this.kron.task("later", () => undefined);
    this.kron.task("nap", (job) => job.sleep("nap", "7d"));
    this.kron.task("fail", () => Promise.reject(new Error("No stock")));
  }

  static async start(folder: string, options: KronOptions = {}): Promise<FolderApp> {
    const app = new FolderApp(folder, options);
    await app.kron.start();
    return app;
  }

  static async use<T>(folder: string, work: (app: FolderApp) => Promise<T>, options: KronOptions = {}): Promise<T> {
    const app = await FolderApp.start(folder, options);
    return await work(app).finally(() => app.kron.shutdown());
  }

  async seed(): Promise<void> {
    const { kron } = this;
    await Promise.all(waiting.map((id) => this.add(id)));
    await Promise.all(finished.slice(0, -1).map((id) => this.finish(id)));
    await kron.enqueue("nap", null, { id: "sleeping" });
    await (await kron.enqueue("fail", null, { id: "dead", maxAttempts: 1 })).finished();
    await kron.checkpoint();
    await this.write();
    await kron.checkpoint();
    for (const id of tail) await this.add(id);
    await this.finish("done-tail");
    await this.settle();
  }

  add(id: string) {
    return this.kron.enqueue("later", payloadOf(id), { id, after: "7d" });
  }

  async finish(id: string): Promise<void> {
    await (await this.kron.enqueue("ping", id, { id })).result();
  }

  /** Waits for the sync marker to catch up with the journal. */
  async settle(): Promise<void> {
    const lastIndex = () => readJournal(this.folder, nodeDisk, () => undefined, { from: 2 ** 40 }).lastIndex;
    await until(() => loadSyncMarker(this.folder, nodeDisk)?.durable === lastIndex(), "the sync marker to catch up");
  }

  // Each of these returns the IDs of the jobs that it adds.

  async write(): Promise<string[]> {
    const ids = range(12, `new${serial++}`);
    for (const id of ids) await this.add(id);
    await this.finish(`ping${serial++}`);
    return ids;
  }

  async checkpoint(): Promise<string[]> {
    const ids = await this.write();
    await this.kron.checkpoint();
    return [...ids, ...(await this.write())];
  }

  async rotation(): Promise<string[]> {
    const newestSealed = () => readdirSync(this.folder).findLast((name) => name.startsWith("kron.aof.0"));
    const ids = await this.write();
    for (const last = newestSealed(); newestSealed() === last;) await this.add(`large-new${serial++}`);
    return [...ids, ...(await this.write())];
  }

  async erasure(): Promise<string[]> {
    const ids = await this.write();
    await this.kron.jobs.cancel("large-0");
    await this.kron.jobs.remove("large-0");
    await this.kron.checkpoint();
    return [...ids, ...(await this.write())];
  }
}

export const events = ["write", "checkpoint", "rotation", "erasure"] as const;
export type FolderEvent = (typeof events)[number];

/** Creates a used folder, which nothing is running in. */
export async function createFolder(options: KronOptions = {}): Promise<string> {
  const folder = newPath();
  await FolderApp.use(folder, (app) => app.seed(), options);
  return folder;
}

/** Creates a folder of the app's own, which Kron has to share. */
export function createSharedFolder(): string {
  const folder = newPath();
  mkdirSync(folder, { mode: 0o755 });
  writeFileSync(join(folder, "app.db"), "the app's own data");
  return folder;
}

export interface Expected {
  readonly options?: KronOptions;
  readonly present?: readonly string[];
  readonly absent?: readonly string[];
  readonly ignored?: readonly string[];
}

/**
 * - `ok`: It starts and works, with every job that it should have, and no other.
 * - `told`: Something is missing or extra, and health says so.
 * - `silent`: Likewise, but health doesn't.
 * - `refused`: It doesn't start.
 */
export type Verdict = "ok" | "told" | "silent" | "refused";

/** Starts the app twice, since the second start has to cope with what the first one did. */
export async function judge(folder: string, expected: Expected = {}): Promise<Verdict> {
  const first = await FolderApp.use(folder, (app) => check(app, expected), expected.options).catch((error) => {
    if (isKronError(error)) return "refused" as const;
    throw error;
  });
  return first === "ok" ? await FolderApp.use(folder, (app) => check(app, expected), expected.options) : first;
}

async function check(app: FolderApp, { present = [], absent = [], ignored = [] }: Expected): Promise<Verdict> {
  const { jobs } = app.kron;
  const states = [
    ...[...waiting, ...tail, ...present, "sleeping"].map((id) => [id, "scheduled"] as const),
    ...finished.map((id) => [id, "completed"] as const),
    ["dead", "dead"] as const,
    ...absent.map((id) => [id, undefined] as const),
  ].filter(([id]) => !ignored.includes(id));

  let isRight = true;
  for (const [id, state] of states) {
    const job = await jobs.get(id).catch(() => undefined);
    const hasPayload = state !== "scheduled" || id === "sleeping" || job?.payload === payloadOf(id);
    isRight &&= job?.state === state && hasPayload;
  }
  await app.finish(`ping${serial++}`);

  if (isRight) return "ok";
  const { issues } = await app.kron.health();
  return issues.some(({ kind }) => kind === "recovered" || kind.startsWith("payloads-")) ? "told" : "silent";
}

/** A running app's folder before and after an event. */
export interface Images {
  readonly before: string;
  readonly after: string;
  /** The files and subdirectories that a copier listed before the event, and that it changed. */
  readonly changed: readonly string[];
}

export async function captureAcross(event: FolderEvent, options: KronOptions = {}): Promise<Images> {
  const [before, after] = await FolderApp.use(
    newPath(),
    async (app) => {
      await app.seed();
      const before = clone(app.folder);
      await app[event]();
      await app.settle();
      return [before, clone(app.folder)];
    },
    options,
  );

  const contentOf = (path: string): string => {
    if (!existsSync(path)) return "";
    if (!/history$|payloads$/.test(path)) return createHash("sha1").update(readFileSync(path)).digest("hex");
    return readdirSync(path)
      .map((name) => name + contentOf(join(path, name)))
      .join();
  };
  const names = readdirSync(before).filter((name) => !/\.next$|-lock$/.test(name));
  return {
    before,
    after,
    changed: names.filter((name) => contentOf(join(before, name)) !== contentOf(join(after, name))),
  };
}

/** Returns the copy that a tool makes if it reads the `late` files after the event, and the others before it. */
export function copyWithLate({ before, after }: Images, late: readonly string[]): string {
  const folder = clone(before);
  for (const name of late) {
    rmSync(join(folder, name), { recursive: true });
    if (existsSync(join(after, name))) cpSync(join(after, name), join(folder, name), { recursive: true });
  }
  return folder;
}
