/**
 * A worker process on PostgreSQL, and what it uses, according to Linux's /proc. This file is both the app and the handle
 * that controls it.
 */

import { type ChildProcess, fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { createPayload, type Payload } from "./peers/peer.ts";
import { loaderOf } from "./peers/peers.ts";

export const payloadBytes = 2_000;
const batchBytes = 1_000_000;

type Request =
  | { readonly kind: "fill"; readonly from: number; readonly count: number }
  | { readonly kind: "cancel"; readonly numbers: readonly number[] };

/** One process, with its own temporary directory. If it exits unasked, the measurement fails. */
export class StoreWorker {
  readonly #child: ChildProcess;
  readonly #directory: string;

  constructor(peer: string, url: string, parentDirectory: string, onTick: () => void) {
    this.#directory = mkdtempSync(join(parentDirectory, "worker-"));
    this.#child = fork(new URL(import.meta.url), [peer, url, this.#directory]);
    this.#child.on("message", (message) => message === "tick" && onTick());
    this.#child.on("exit", (code, signal) => {
      if (!this.#child.killed) throw new Error(`A worker exited with ${code ?? signal}`);
      rmSync(this.#directory, { recursive: true, force: true });
    });
  }

  get pid(): number {
    return this.#child.pid as number;
  }

  /** Resolves the next time that the app reports `event`. */
  waitFor(event: "started" | "worked" | "filled" | "cancelled"): Promise<void> {
    return new Promise((resolve) => this.#child.on("message", (message) => message === event && resolve()));
  }

  /** Adds jobs to Kron's backlog, numbered from `from`. */
  fill(from: number, count: number): Promise<void> {
    this.#child.send({ kind: "fill", from, count } satisfies Request);
    return this.waitFor("filled");
  }

  /** Cancels the jobs with these numbers. */
  cancel(numbers: readonly number[]): Promise<void> {
    this.#child.send({ kind: "cancel", numbers } satisfies Request);
    return this.waitFor("cancelled");
  }

  async stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    if (this.#child.kill(signal)) await once(this.#child, "exit");
  }

  readCpuMs(): number {
    const fields = readFileSync(`/proc/${this.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) * 10;
  }

  readPeakRssBytes(): number {
    return Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${this.pid}/status`, "utf8"))?.[1]) * 1_024;
  }

  /** Includes deleted files that are still open. */
  readTempBytes(): number {
    const isDeleted = (path: string) => unlessGone(() => readlinkSync(path))?.endsWith("(deleted)");
    const paths = [...list(this.#directory, true), ...list(`/proc/${this.pid}/fd`, false).filter(isDeleted)];
    return paths.reduce((sum, path) => sum + (unlessGone(() => statSync(path))?.blocks ?? 0) * 512, 0);
  }
}

/** Yields `count` payloads in batches. They're random, so compression barely helps. */
export function* createBatches(count: number, bytes = payloadBytes): Generator<Payload[]> {
  const batchSize = Math.ceil(batchBytes / bytes);
  for (let first = 0; first < count; first += batchSize) {
    yield Array.from({ length: Math.min(batchSize, count - first) }, (_, i) => ({
      ...createPayload(first + i),
      template: randomBytes(0.75 * bytes).toString("base64"),
    }));
  }
}

function list(directory: string, recursive: boolean): string[] {
  const names = unlessGone(() => readdirSync(directory, { recursive, encoding: "utf8" })) ?? [];
  return names.map((name) => join(directory, name));
}

/** Files come and go while we measure them, and an exiting process denies access to its own. */
function unlessGone<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (["ENOENT", "ESRCH", "EACCES"].includes(String((error as NodeJS.ErrnoException).code))) return undefined;
    throw error;
  }
}

async function runKron(url: string, directory: string): Promise<void> {
  process.env.TMPDIR = directory;
  const { Kron } = await import("kron-scheduler");
  const kron = new Kron({ store: url });
  kron.task("job", () => undefined);
  kron.task("first", () => void process.send?.("worked"));
  kron.task("tick", () => void process.send?.("tick"));
  await kron.schedule("every-second", { every: "1s", task: "tick", overlap: "allow" });

  process.on("SIGTERM", () => void kron.shutdown().finally(() => process.exit()));
  process.on("message", async (request: Request) => {
    if (request.kind === "cancel") {
      await kron.jobs.cancelMany({ ids: request.numbers.map((number) => `job-${number}`) });
      process.send?.("cancelled");
      return;
    }

    let next = request.from;
    await kron.queue("job").pause();
    for (const batch of createBatches(request.count))
      await kron.enqueueMany(batch.map((payload) => ({ task: "job", id: `job-${next++}`, payload })));
    // Otherwise, how much is in the snapshot and how much in the log depends on timing.
    await kron.checkpoint();
    process.send?.("filled");
  });

  await kron.start();
  process.send?.("started");
  await kron.enqueue("first");
}

async function runGraphileWorker(connectionString: string): Promise<void> {
  const { Logger, run } = loaderOf("graphile-worker")("graphile-worker");
  // The job never finishes, so the backlog stays for the next start.
  const job = () => new Promise(() => process.send?.("worked"));
  await run({ connectionString, logger: new Logger(() => () => undefined), taskList: { job } });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [peer, url = "", directory = ""] = process.argv.slice(2);
  await (peer === "graphile-worker" ? runGraphileWorker(url) : runKron(url, directory));
}
