/**
 * A workload that claims runs and reports their results, sometimes after the lease has expired, and a checker for the
 * responses: a run has one holder at a time and finishes once.
 */

import { randomUUID } from "node:crypto";
import { parseConnectionOptions } from "../../src/client/connection-options.ts";
import { ServerCalls } from "../../src/client/server-calls.ts";
import { HttpWorkerTransport } from "../../src/client/worker-transport.ts";
import type { Claim } from "../../src/contract/work-api.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import type { Seeded } from "../support/seeded.ts";
import { type Call, CallRecorder, findViolation } from "./linearizability.ts";
import { waitMs } from "./server-cluster.ts";

/** A worker's request about a run. */
export interface ClaimInput {
  readonly kind: "claim" | "report";
  readonly runId: string;
  readonly token: number;
}

/** Recorded claims are always `ok`. A report is rejected if it arrives too late. */
export type ClaimOutput = "ok" | "rejected";
export type ClaimCall = Call<ClaimInput, ClaimOutput>;

/**
 * The model of a run. Its state is the current holder's fencing token, or `ended`. A claim must have a higher token
 * than any before it, and a report must have the current one. Any request may be rejected, because a lease can expire
 * at any time.
 */
export function stepRun(state: string, { input: { kind, token }, output }: ClaimCall): string | undefined {
  if (output === "rejected") return state;
  if (state === "ended") return undefined;
  if (kind === "claim") return token > Number(state) ? String(token) : undefined;
  return token === Number(state) ? "ended" : undefined;
}

/** Returns the first call that violates linearizability, if any. */
export function findDoubleHold(calls: readonly ClaimCall[]): ClaimCall | undefined {
  return findViolation(calls, "0", stepRun);
}

const leaseMs = 1_000;
const waitForWorkMs = 300;
const pauseMs = 100;

/**
 * Workers that each handle one run of the same task at a time. One report in five is delayed until after the lease has
 * expired.
 */
export class ClaimLoad {
  readonly #recorder = new CallRecorder<ClaimInput, ClaimOutput>();
  readonly #random: Seeded;
  readonly #workers: Promise<void>[];
  #isStopped = false;

  constructor(urls: readonly string[], token: string, task: string, random: Seeded) {
    this.#random = random;
    this.#workers = urls.map((_, index) =>
      this.#work(`claimant-${index}`, [...urls.slice(index), ...urls], token, task),
    );
    // `end` rethrows any error.
    Promise.all(this.#workers).catch(() => undefined);
  }

  /** Stops the workers and returns their recorded calls, grouped by run. */
  async end(): Promise<readonly (readonly ClaimCall[])[]> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
    const byRun = new Map<string, ClaimCall[]>();
    for (const call of this.#recorder.calls) {
      const { runId } = call.input;
      byRun.set(runId, [...(byRun.get(runId) ?? []), call]);
    }
    return [...byRun.values()];
  }

  async #work(id: string, urls: readonly string[], token: string, task: string): Promise<void> {
    const transport = new HttpWorkerTransport(new ServerCalls(parseConnectionOptions(urls, { token }), systemClock()));
    const register = (): Promise<true> => transport.register({ id, tasks: [task], leaseMs }).then(() => true);
    // Registering sets the lease duration, which would otherwise default to 30 seconds.
    while (!this.#isStopped && (await tryRequest(register)) === undefined);
    while (!this.#isStopped) {
      const request = { workerId: id, tasks: [task], max: 1, waitMs: waitForWorkMs, requestId: randomUUID() };
      const call = this.#recorder.begin(id);
      const [claim] = (await tryRequest(() => transport.claim(request, new AbortController().signal))) ?? [];
      if (claim === undefined) continue;
      call.end({ kind: "claim", runId: claim.runId, token: claim.fencingToken }, "ok");
      await this.#execute(id, transport, claim);
    }
    await transport.close();
  }

  async #execute(id: string, transport: HttpWorkerTransport, { runId, fencingToken }: Claim): Promise<void> {
    const input = { kind: "report", runId, token: fencingToken } as const;
    // Outlast the lease, so the run goes to another worker.
    if (this.#random.chance(0.2)) await waitMs(leaseMs * 1.5);
    const call = this.#recorder.begin(id);
    const report = { outcome: "succeeded", runId, fencingToken } as const;
    const [result] = (await tryRequest(() => transport.report(id, [report], randomUUID()))) ?? [];
    if (result === undefined) call.endUnknown(input);
    else call.end(input, result.ok ? "ok" : "rejected");
  }
}

/** Returns the result of `action`. On a `KronError`, pauses briefly and returns undefined. */
async function tryRequest<Result>(action: () => Promise<Result>): Promise<Result | undefined> {
  try {
    return await action();
  } catch (error) {
    if (!isKronError(error)) throw error;
    await waitMs(pauseMs);
    return undefined;
  }
}
