/** Workers on the bench of an `EngineRig`: they ask its api for runs and do with them what a test says. */

import type { Claim, ClaimRequest, Report, ReportResult } from "../../src/api/contract/work-api.ts";
import { EngineWorkApi } from "../../src/api/workers/engine-work-api.ts";
import type { EngineRig } from "./engine-rig.ts";

/** An API over the engine of a rig; a new one after each restart. */
export class WorkerRig {
  readonly rig: EngineRig;
  api!: EngineWorkApi;

  constructor(rig: EngineRig) {
    this.rig = rig;
    this.open();
  }

  open(): void {
    this.api = new EngineWorkApi(this.rig.engine, 30_000);
  }

  restart(): void {
    this.rig.restart();
    this.open();
  }

  /** Asks for work; answered once there is some, or `waitMs` have passed. */
  ask(workerId: string, more: Partial<ClaimRequest> = {}): Promise<readonly Claim[]> {
    const { signal } = new AbortController();
    return this.api.claim({ workerId, tasks: ["mail"], max: 1, waitMs: 0, signal, ...more });
  }

  /** Asks for work, and lets the log settle it. */
  async claim(workerId: string, more: Partial<ClaimRequest> = {}): Promise<readonly Claim[]> {
    return this.rig.settle(this.ask(workerId, more));
  }

  /** The one run that a worker is given. */
  async claimOne(workerId: string, more: Partial<ClaimRequest> = {}): Promise<Claim> {
    const [claim] = await this.claim(workerId, more);
    if (claim === undefined) throw new Error(`Worker "${workerId}" was given nothing`);
    return claim;
  }

  /** Reports in one request; the kinds of what came of it, with the reason of refusals. */
  async report(workerId: string, ...reports: Report[]): Promise<string[]> {
    const results = await this.rig.settle(this.api.report(workerId, undefined, reports));
    return results.map(textOf);
  }

  async succeed(workerId: string, claim: Claim, result?: unknown): Promise<string[]> {
    return this.report(workerId, { ...nameOf(claim), outcome: "succeeded", result });
  }

  async fail(workerId: string, claim: Claim, noRetry = false): Promise<string[]> {
    const error = { name: "Error", message: "boom" };
    return this.report(workerId, { ...nameOf(claim), outcome: "failed", error, noRetry });
  }
}

/** What a report has to say of its attempt. */
export function nameOf({ runId, fencingToken }: Claim): { runId: string; fencingToken: number } {
  return { runId, fencingToken };
}

function textOf(result: ReportResult): string {
  return result.ok ? "ok" : String(result.reason);
}
