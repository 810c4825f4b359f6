/** An app that's deployed again and again to one data directory, on a virtual clock. */

import { equal } from "uvu/assert";
import type { Kron, RunContext, ScheduleOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { checkDirectory } from "../../lifecycle/deployments.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";

/** A schedule, without a target. */
export type When = ({ readonly cron: string } | { readonly every: string }) &
  Pick<ScheduleOptions, "starts" | "timezone" | "times">;

export class Releases implements AsyncDisposable {
  readonly dataDir = freshDirectory();
  readonly clock: VirtualClock;
  /** The ID of each job that the task "send" has run. */
  readonly sent: string[] = [];
  #kron: Kron | undefined;

  constructor(startsAt = "2027-01-01T00:00:00Z") {
    this.clock = new VirtualClock(startsAt);
  }

  readonly send = ({ timerId, scheduledAt }: RunContext): void => {
    this.sent.push(`${timerId} ${scheduledAt.toISOString().slice(5, 16)}`);
  };

  /** Replaces the running release with one that calls `declare` before it starts, and runs that for `uptime`. */
  async deploy(declare?: (kron: Kron) => Promise<unknown>, uptime = "1m"): Promise<Kron> {
    await this.stop();
    const kron = createKron({ dataDir: this.dataDir, clock: this.clock });
    this.#kron = kron;

    kron.task("send", this.send);
    await declare?.(kron);
    await kron.start();
    await this.clock.advance(uptime);
    return kron;
  }

  async stop(downtime?: string): Promise<void> {
    await this.#kron?.shutdown({ drain: 0 });
    if (downtime !== undefined) await this.clock.advance(downtime);
  }

  /** Stops the app, and asserts that `kron doctor` accounts for every due time. */
  async verify(): Promise<void> {
    await this.stop();
    equal(await checkDirectory(this.dataDir), []);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
