/**
 * A load generator that's preloaded into cluster servers with `node --import`. The leader proposes entries directly to its log, each
 * pausing or resuming one timer. Real clients would take minutes to produce a million entries, because their changes get batched.
 *
 * To control it, connect to `LOG_LOAD_PORT` and send one JSON `LoadCommand` per line. Each gets a `LoadStats` response when it's done.
 */

import { createServer } from "node:net";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { createInterface } from "node:readline";
import { type Entry, Kind } from "../../src/core/model/record.ts";
import { LogWriter } from "../../src/engine/log-writer.ts";
import { ReplicatedLog } from "../../src/raft/log/replicated-log.ts";
import { quantile } from "./stats.ts";

/** Proposes `count` entries with `inFlight` outstanding, sets a steady rate of `perSecond`, or just fetches the stats. */
export type LoadCommand =
  | { readonly count: number; readonly inFlight: number }
  | { readonly perSecond: number }
  | { readonly stats: true };

/** Stats since the previous command. */
export interface LoadStats {
  readonly committed: number;
  readonly forMs: number;
  /** Commit latency, measured from when the entry should have been proposed. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** The longest event loop delay. */
  readonly stallMs: number;
}

const stepMs = 5;
/** Proposals are dropped while this many are pending. */
const maxPending = 200_000;

let log: ReplicatedLog | undefined;
let logWriter: LogWriter | undefined;
let number = 0;
let committed = 0;
let sinceMs = performance.now();
let latencies: number[] = [];
let onCommitted: () => void = () => undefined;
const samples = new Map<Entry, number>();
const delays = monitorEventLoopDelay({ resolution: 10 });
delays.enable();

const { start } = ReplicatedLog.prototype;
ReplicatedLog.prototype.start = function (): void {
  if (log === undefined) listen(Number(process.env.LOG_LOAD_PORT));
  log = this;
  start.call(this);
};
const { committed: apply, settled } = LogWriter.prototype;
LogWriter.prototype.committed = function (index, term, entry): void {
  logWriter = this;
  apply.call(this, index, term, entry);
  committed += 1;
  const dueMs = samples.get(entry);
  if (dueMs === undefined) return;
  samples.delete(entry);
  latencies.push(performance.now() - dueMs);
};
LogWriter.prototype.settled = function (): void {
  settled.call(this);
  onCommitted();
};

function listen(port: number): void {
  const server = createServer((socket) => {
    createInterface(socket).on("line", (line) => {
      void execute(JSON.parse(line) as LoadCommand).then((stats) => socket.write(`${JSON.stringify(stats)}\n`));
    });
    socket.on("error", () => undefined);
  });
  server.listen(port, "127.0.0.1").unref();
}

async function execute(command: LoadCommand): Promise<LoadStats> {
  if ("count" in command) await fill(command.count, command.inFlight);
  else if ("perSecond" in command) pace(command.perSecond);
  const nowMs = performance.now();
  const stats = {
    committed,
    forMs: nowMs - sinceMs,
    stallMs: delays.max / 1e6,
    p50Ms: quantile(latencies, 0.5),
    p99Ms: quantile(latencies, 0.99),
    maxMs: quantile(latencies, 1),
  };
  [committed, sinceMs, latencies] = [0, nowMs, []];
  delays.reset();
  return stats;
}

/** Keeps `inFlight` entries outstanding until `count` have been proposed or this node loses leadership. */
async function fill(count: number, inFlight: number): Promise<void> {
  let remaining = count;
  await new Promise<void>((done) => {
    const refill = (): void => {
      const isLeading = log?.node.isLeading === true;
      while (isLeading && remaining > 0 && (log?.pendingCount ?? 0) < inFlight) {
        remaining -= 1;
        propose();
      }
      if (isLeading && remaining > 0) return;
      clearInterval(watch);
      onCommitted = () => undefined;
      done();
    };
    // Poll too, because we aren't notified of losing leadership.
    const watch = setInterval(refill, 1_000);
    onCommitted = refill;
    refill();
  });
}

let timer: NodeJS.Timeout | undefined;

/** Proposes at a steady rate while this node leads, catching up after any stall. */
function pace(perSecond: number): void {
  clearInterval(timer);
  let dueMs = performance.now();
  const everyMs = 1_000 / perSecond;
  timer = setInterval(() => {
    const nowMs = performance.now();
    if (log?.node.isLeading !== true) dueMs = nowMs;
    // Sample only the first entry of each tick, which has waited longest. Sorting more samples would stall the server.
    for (let isFirst = true; dueMs < nowMs; dueMs += everyMs) {
      if ((log?.pendingCount ?? 0) >= maxPending) continue;
      const entry = propose();
      if (isFirst) samples.set(entry, dueMs);
      isFirst = false;
    }
  }, stepMs);
}

function propose(): Entry {
  const timers = logWriter?.state.timers;
  const count = timers?.indexCount ?? 0;
  const kind = Math.floor(number / count) % 2 === 0 ? Kind.TIMER_PAUSED : Kind.TIMER_RESUMED;
  const entry: Entry = [Date.now(), [kind, timers?.reference(number % count) ?? 0]];
  number += 1;
  log?.propose(entry);
  return entry;
}
