/** Sends changes to Kron, reporting each request before it's sent and its result afterward. */

import { internalsOf } from "../../src/app/kron-internals.ts";
import {
  type Callback,
  isKronError,
  type Kron,
  KronError,
  type KronErrorCode,
  type ScheduleOptions,
} from "../../src/index.ts";
import { erase } from "../support/payload-load.ts";
import type { Mark, RequestKind } from "./facts.ts";
import { reportFact } from "./report-fact.ts";

interface RequestResult {
  readonly changed: boolean;
  readonly runId?: string;
}

/** Expected rejections, which change nothing. */
const rejectionCodes: ReadonlySet<KronErrorCode> = new Set([
  ...([
    "KRON_TIMER_NOT_FOUND",
    "KRON_TIMER_STATE",
    "KRON_BACKLOG_FULL",
    "KRON_LIMIT_REACHED",
    "KRON_CONFLICT",
  ] as const),
  ...(["KRON_DISK_FULL", "KRON_NOT_STARTED", "KRON_STOPPED", "KRON_TOO_MANY_WRITES"] as const),
]);

/** After these errors, the change may or may not have taken effect. */
const unknownOutcomeCodes: ReadonlySet<KronErrorCode> = new Set([
  ...(["KRON_JOURNAL_FAILED", "KRON_OUTCOME_UNKNOWN", "KRON_NOT_LEADER", "KRON_UNREACHABLE"] as const),
]);

/** A request that's superseded by a later one has no effect either. */
const replaced = new KronError("KRON_CONFLICT", "Superseded by a later request");

/** Tracks one process's requests. */
export class Requester {
  readonly #kron: Kron;
  readonly #queued: number[] = [];
  #count = 0;
  #pendingCount = 0;

  constructor(kron: Kron) {
    this.#kron = kron;
  }

  /** Whether any request is still pending. */
  get isBusy(): boolean {
    return this.#pendingCount > 0;
  }

  /** Call once Kron has started, when everything queued before the start is durable. */
  onStarted(): void {
    for (const requestNumber of this.#queued) reportFact({ kind: "done", requestNumber, changed: true });
    this.#queued.length = 0;
  }

  async schedule(id: string, options: ScheduleOptions<Mark>, callback: Callback<Mark>): Promise<void> {
    const { mark, rule } = options.payload as Mark;
    let isQueued = false;
    const requestNumber = await this.#request("schedule", id, { mark, rule }, async () => {
      const { action } = await this.#kron.schedule(id, options, callback);
      isQueued = action === "queued";
      if (action === "replaced") throw replaced;
      return isQueued ? undefined : { changed: action !== "unchanged" };
    });
    if (isQueued) this.#queued.push(requestNumber);
  }

  async change(action: "pause" | "resume" | "cancel", id: string, work: () => Promise<RequestResult>): Promise<void> {
    await this.#request(action, id, {}, async () => ({ changed: (await work()).changed }));
  }

  async trigger(id: string, payload: unknown): Promise<void> {
    await this.#request("trigger", id, {}, async () => {
      // Unlike `timers.trigger`, the operation names the run, even for a one-time timer.
      const { runId } = await internalsOf(this.#kron).execute("timer.trigger", { id, payload }, null);
      return { changed: true, runId };
    });
  }

  async checkpoint({ isErasing }: { readonly isErasing: boolean }): Promise<void> {
    reportFact({ kind: "checkpointing" });
    await this.#request("checkpoint", "", {}, async () => {
      await (isErasing ? erase(this.#kron) : this.#kron.checkpoint());
      if (isErasing) reportFact({ kind: "erased" });
      return { changed: true };
    });
  }

  async #request(
    action: RequestKind,
    id: string,
    details: object,
    work: () => Promise<RequestResult | undefined>,
  ): Promise<number> {
    this.#count += 1;
    this.#pendingCount += 1;
    const requestNumber = this.#count;
    reportFact({ kind: "requested", requestNumber, action, id, ...details });
    try {
      const result = await work();
      if (result !== undefined) reportFact({ kind: "done", requestNumber, ...result });
    } catch (error) {
      if (!isKronError(error)) {
        reportFact({
          kind: "unexpected-error",
          message: `${action} ${id}: ${error instanceof Error ? error.stack : error}`,
        });
      } else if (rejectionCodes.has(error.code)) {
        reportFact({ kind: "rejected", requestNumber, code: error.code });
      } else if (!unknownOutcomeCodes.has(error.code) && action !== "checkpoint") {
        reportFact({ kind: "unexpected-error", message: `${action} ${id}: ${error.code} ${error.stack}` });
      }
    } finally {
      this.#pendingCount -= 1;
    }
    return requestNumber;
  }
}
