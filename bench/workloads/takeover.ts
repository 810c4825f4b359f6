/** Filling takes longer than most of the measurements, so each queue grows one backlog, and takes every start's sample on it. */

import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { type DatabaseProxy, startDatabaseProxy } from "../database-proxy.ts";
import { openPeer } from "../peers/peers.ts";
import { createBatches, StoreWorker } from "../store-worker.ts";
import { type Column, type Context, type Sample, sampleCount, timeMs, type Workload } from "../workload.ts";

const maxBacklog = 100_000;
/** Titles, by number of jobs, in ascending order. */
export const backlogs = Object.fromEntries(
  [10_000, 50_000, maxBacklog].map((count) => [count, `${count.toLocaleString("en-US")} jobs`]),
);
const events = {
  kill: "Leader killed",
  loneOutage: "Outage, one worker",
  outage: "Outage, two workers",
  deploy: "Rolling deploy",
};

/** One job in this many finishes before a start. */
const finishedInterval = 200;
const outageMs = 12_000;
const quietMs = 2_000;
const standbyTimeoutMs = 30_000;
/** A standby downloads the snapshot, but not the payloads. */
const minSnapshotBytesPerJob = 20;
const megabyte = 2 ** 20;

export const workload: Workload = {
  name: "takeover",
  title: "A large backlog on PostgreSQL",
  description: `Each job has 2 KB of random text. A cold start is the time from launching the only worker, with default settings, until a handler starts. Kron
loads every job first, apart from large payloads, while Graphile Worker leaves them in the database. Memory and temporary space are the peaks for one process.
Kron is also measured after 1 in ${finishedInterval} of its jobs, spread over the backlog, has finished since the last snapshot, and as the leader that takes
all the jobs in.

With ${backlogs[maxBacklog]} in a paused queue, we then disrupt two Kron workers on one machine, and measure the longest gap between the runs of a
one-second timer, so 1,000 ms is perfect. In an outage, a proxy drops every connection for ${outageMs / 1_000} seconds. A deploy stops each old worker as soon as
a new one has started, with the default \`drain\`. This workload requires Linux.`,
  columns: {
    ...createColumns("start", "Cold start", "ms", backlogs),
    ...createColumns("memory", "Memory", "MB", backlogs),
    ...createColumns("temp", "Temporary space", "MB", backlogs),
    ...createColumns("read", "Read in a cold start", "MB", backlogs),
    ...createColumns("start-finished", "Cold start, some finished", "ms", backlogs),
    ...createColumns("read-finished", "Read in a cold start, some finished", "MB", backlogs),
    ...createColumns("memory-intake", "Memory, taking jobs in", "MB", backlogs),
    ...createColumns("temp-intake", "Temporary space, taking jobs in", "MB", backlogs),
    ...createColumns("gap", "Longest gap", "ms", events),
    ...createColumns("read", "Read from the database", "MB", events),
    ...createColumns("temp", "Temporary space in a takeover", "MB", events),
  },
  rows: { "kron-postgres": "Kron on PostgreSQL", "graphile-worker": "Graphile Worker" },
  timeoutSeconds: 900,
  async measure(row, context) {
    const deployment = new Deployment(row, await startDatabaseProxy(context.postgresUrl), context);
    const samples = Array.from({ length: Math.ceil(sampleCount * context.scale) }, () => ({}));
    const isKron = row !== "graphile-worker";

    // A leader only keeps the payloads that it has written, so one process has to take in the whole backlog.
    for (const sample of isKron ? samples : []) {
      for (const count of Object.keys(backlogs))
        record(sample, `intake-${count}`, await deployment.measureIntake(Number(count) * context.scale));
      await deployment.clear();
    }

    for (const count of Object.keys(backlogs)) {
      await deployment.fillTo(Number(count) * context.scale);
      for (const sample of samples) record(sample, count, await deployment.measureColdStart());
      if (!isKron) continue;

      await deployment.finishSome();
      for (const sample of samples) record(sample, `finished-${count}`, await deployment.measureColdStart());
    }
    if (!isKron) return samples;

    // Each round starts and ends with one worker.
    for (const sample of samples) {
      record(sample, "loneOutage", await deployment.measure(() => deployment.disconnect()));
      await deployment.measure(() => deployment.addWorker());
      record(sample, "outage", await deployment.measure(() => deployment.disconnect()));
      record(sample, "deploy", await deployment.measure(() => deployment.replaceWorkers()));
      record(sample, "kill", await deployment.measure(() => deployment.killLeader()));
    }
    return samples;
  },
};

function createColumns(
  metric: string,
  table: string,
  unit: Column["unit"],
  titles: Record<string, string>,
): Record<string, Column> {
  return Object.fromEntries(Object.entries(titles).map(([id, title]) => [`${metric}-${id}`, { title, unit, table }]));
}

function record(sample: Record<string, number>, id: string, metrics: Sample): void {
  for (const [metric, value] of Object.entries(metrics)) sample[`${metric}-${id}`] = value;
}

/** One queue's workers, which reach the database through a proxy. */
class Deployment {
  readonly #peer: string;
  readonly #proxy: DatabaseProxy;
  readonly #context: Context;
  readonly #workers = new Set<StoreWorker>();
  #jobCount = 0;
  #finishedRounds = 0;
  #lastTickMs = 0;
  #longestGapMs = 0;
  #peakTempBytes = 0;

  constructor(peer: string, proxy: DatabaseProxy, context: Context) {
    this.#peer = peer;
    this.#proxy = proxy;
    this.#context = context;
    setInterval(() => {
      for (const worker of this.#workers) this.#peakTempBytes = Math.max(this.#peakTempBytes, worker.readTempBytes());
    }, 200);
  }

  async fillTo(jobCount: number): Promise<void> {
    const count = jobCount - this.#jobCount;
    this.#jobCount = jobCount;

    if (this.#peer === "graphile-worker") {
      const peer = await openPeer(this.#peer, this.#context);
      for (const batch of createBatches(count)) await peer.addMany(batch);
    } else {
      if (this.#workers.size === 0) await this.addWorker();
      await [...this.#workers][0]?.fill(jobCount - count, count);
    }

    // Otherwise, autovacuum would do this during a measurement.
    this.#query("vacuum analyze");
  }

  /** Grows the backlog, and resolves to its only worker's peaks so far. */
  async measureIntake(jobCount: number): Promise<Sample> {
    await this.fillTo(jobCount);
    const [worker] = [...this.#workers] as [StoreWorker];
    const tempBytes = Math.max(this.#peakTempBytes, worker.readTempBytes());
    return { memory: worker.readPeakRssBytes() / megabyte, temp: tempBytes / megabyte };
  }

  /** Stops Kron's workers, and deletes its backlog. */
  async clear(): Promise<void> {
    for (const worker of this.#workers) await this.#stop(worker, "SIGKILL");
    this.#query("set client_min_messages = warning; drop schema kron cascade");
    this.#jobCount = 0;
    this.#peakTempBytes = 0;
  }

  /** Cancels jobs from all over the backlog, whose payloads the next leader needs for the history. */
  async finishSome(): Promise<void> {
    const first = this.#finishedRounds++;
    const length = Math.floor(this.#jobCount / finishedInterval);
    await [...this.#workers][0]?.cancel(Array.from({ length }, (_, at) => first + at * finishedInterval));
  }

  async measureColdStart(): Promise<Sample> {
    for (const worker of this.#workers) await this.#stop(worker, "SIGKILL");
    this.#peakTempBytes = 0;
    const { readBytes } = this.#proxy;

    const worker = this.#launch();
    const start = await timeMs(() => worker.waitFor("worked"));
    if (this.#peer === "graphile-worker") return { start, memory: worker.readPeakRssBytes() / megabyte };

    await this.#settle();
    const read = (this.#proxy.readBytes - readBytes) / megabyte;
    return { start, read, memory: worker.readPeakRssBytes() / megabyte, temp: this.#peakTempBytes / megabyte };
  }

  /** Measures `disrupt`, and the recovery from it. */
  async measure(disrupt: () => Promise<void>): Promise<Sample> {
    const { readBytes } = this.#proxy;
    this.#longestGapMs = 0;
    this.#peakTempBytes = 0;

    await disrupt();
    await this.#settle();

    const read = (this.#proxy.readBytes - readBytes) / megabyte;
    return { gap: this.#longestGapMs, read, temp: this.#peakTempBytes / megabyte };
  }

  addWorker(): Promise<void> {
    return this.#launch().waitFor("started");
  }

  disconnect(): Promise<void> {
    return this.#proxy.disconnectFor(outageMs * this.#context.scale);
  }

  /** As in Kubernetes, the next worker starts without waiting for the previous one to exit. */
  async replaceWorkers(): Promise<void> {
    const exits: Promise<void>[] = [];
    for (const old of [...this.#workers]) {
      await this.addWorker();
      exits.push(this.#stop(old, "SIGTERM"));
    }
    await Promise.all(exits);
  }

  killLeader(): Promise<void> {
    const { pid } = JSON.parse(this.#query("select address from kron.head"));
    const leader = [...this.#workers].find((worker) => worker.pid === pid);
    if (leader === undefined) throw new Error("None of the workers is the leader");
    return this.#stop(leader, "SIGKILL");
  }

  #launch(): StoreWorker {
    const worker = new StoreWorker(this.#peer, this.#proxy.url, this.#context.directory, () => {
      this.#longestGapMs = Math.max(this.#longestGapMs, performance.now() - this.#lastTickMs);
      this.#lastTickMs = performance.now();
    });
    this.#workers.add(worker);
    return worker;
  }

  async #stop(worker: StoreWorker, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    await worker.stop(signal);
    this.#workers.delete(worker);
  }

  /** Waits until the timer runs, and nobody is loading or saving, so that no work is charged to the next measurement. */
  async #settle(): Promise<void> {
    const workers = [...this.#workers];
    const readCpuMs = () => workers.reduce((sum, worker) => sum + worker.readCpuMs(), 0);

    // A standby may not start loading right away.
    const deadlineMs = performance.now() + standbyTimeoutMs;
    const hasBacklog = (worker: StoreWorker) => worker.readTempBytes() > this.#jobCount * minSnapshotBytesPerJob;
    while (workers.length > 1 && !workers.every(hasBacklog) && performance.now() < deadlineMs) await sleep(200);

    for (;;) {
      const [cpuMs, readBytes] = [readCpuMs(), this.#proxy.readBytes];
      await sleep(quietMs);

      const isQuiet = readCpuMs() - cpuMs < quietMs / 5 && this.#proxy.readBytes - readBytes < megabyte;
      if (isQuiet && performance.now() - this.#lastTickMs < 1_200) return;
    }
  }

  #query(text: string): string {
    return execFileSync("psql", ["-XAtqc", text, this.#context.postgresUrl], { encoding: "utf8" });
  }
}
