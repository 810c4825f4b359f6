/**
 * Workers that are good, slow, silent or frozen at random, with one run each at a time. The check of their answers: a run has one holder at
 * a time, and one end.
 */

import { randomUUID } from "node:crypto";
import type { Claim } from "../../src/api/contract/work-api.ts";
import { readConnection } from "../../src/client/connection-options.ts";
import { HttpWorkerWire, ServerCalls } from "../../src/client/server-calls.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import type { Seeded } from "../support/seeded.ts";
import { type Call, CallRecorder, findInexplicable } from "./linear-order.ts";
import { waitMs } from "./server-cluster.ts";

/** What was asked of a run. */
export interface ClaimInput {
  readonly kind: "claim" | "report";
  readonly runId: string;
  readonly token: number;
}

/** Claims are always `ok`; reports may come too late. */
export type ClaimOutput = "ok" | "refused";
export type ClaimCall = Call<ClaimInput, ClaimOutput>;

/**
 * The last holder of a run, or `ended`. A claim needs a greater token than all before, a report the last one. A request may always be
 * refused, as leases end by themselves.
 */
export function stepRun(state: string, { input: { kind, token }, output }: ClaimCall): string | undefined {
  if (output === "refused") return state;
  if (state === "ended") return undefined;
  if (kind === "claim") return token > Number(state) ? String(token) : undefined;
  return token === Number(state) ? "ended" : undefined;
}

/** The first answer about a run that no order of the calls explains. */
export function findDoubleHold(calls: readonly ClaimCall[]): ClaimCall | undefined {
  return findInexplicable(calls, "0", stepRun);
}

const leaseMs = 1_000;
const waitForWorkMs = 300;
const pauseMs = 100;

/** Workers of one task, each with one run at a time; some are silent for longer than their lease before they report. */
export class ClaimLoad {
  readonly #recorder = new CallRecorder<ClaimInput, ClaimOutput>();
  readonly #random: Seeded;
  readonly #workers: Promise<void>[];
  #isEnded = false;

  constructor(urls: readonly string[], token: string, task: string, random: Seeded) {
    this.#random = random;
    this.#workers = urls.map((_, at) => this.#work(`claimant-${at}`, [...urls.slice(at), ...urls], token, task));
    // What goes wrong comes out at the end.
    Promise.all(this.#workers).catch(() => undefined);
  }

  /** Ends the workers, and returns the answers that they got, by run. */
  async end(): Promise<readonly (readonly ClaimCall[])[]> {
    this.#isEnded = true;
    await Promise.all(this.#workers);
    const byRun = new Map<string, ClaimCall[]>();
    for (const call of this.#recorder.calls) {
      const { runId } = call.input;
      byRun.set(runId, [...(byRun.get(runId) ?? []), call]);
    }
    return [...byRun.values()];
  }

  async #work(id: string, urls: readonly string[], token: string, task: string): Promise<void> {
    const wire = new HttpWorkerWire(new ServerCalls(readConnection(urls, { token }), systemClock()));
    const register = (): Promise<true> => wire.register({ id, tasks: [task], leaseMs }).then(() => true);
    // Unless it says how long its leases last, they last half a minute.
    while (!this.#isEnded && (await answered(register)) === undefined);
    while (!this.#isEnded) {
      const wish = { workerId: id, tasks: [task], max: 1, waitMs: waitForWorkMs, requestId: randomUUID() };
      const call = this.#recorder.begin(id);
      const [claim] = (await answered(() => wire.claim(wish, new AbortController().signal))) ?? [];
      if (claim === undefined) continue;
      call.end({ kind: "claim", runId: claim.runId, token: claim.fencingToken }, "ok");
      await this.#execute(id, wire, claim);
    }
    await wire.close();
  }

  async #execute(id: string, wire: HttpWorkerWire, { runId, fencingToken }: Claim): Promise<void> {
    const input = { kind: "report", runId, token: fencingToken } as const;
    // Another worker has the run by then, or is about to get it.
    if (this.#random.chance(0.2)) await waitMs(leaseMs * 1.5);
    const call = this.#recorder.begin(id);
    const report = { outcome: "succeeded", runId, fencingToken } as const;
    const [result] = (await answered(() => wire.report(id, [report], randomUUID()))) ?? [];
    if (result === undefined) call.lose(input);
    else call.end(input, result.ok ? "ok" : "refused");
  }
}

/** What `act` gives; undefined, after a pause, when no server has answered it. */
async function answered<Result>(act: () => Promise<Result>): Promise<Result | undefined> {
  try {
    return await act();
  } catch (error) {
    if (!isKronError(error)) throw error;
    await waitMs(pauseMs);
    return undefined;
  }
}
