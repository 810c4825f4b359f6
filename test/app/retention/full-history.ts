/** An app whose small history can be filled with other jobs' results. */

import { randomBytes } from "node:crypto";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron, type KronOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { withEviction } from "../../lifecycle/check.ts";
import { freshDirectory } from "../../support/runtimes.ts";

export const historyBytes = 256 * 1024;

export class FullHistory {
  /** The `kron` command goes by the real time. */
  readonly clock = new VirtualClock(Date.now());
  readonly dataDir = freshDirectory();
  readonly warnings: { readonly kind?: string }[] = [];
  readonly #define: (kron: Kron) => void;
  readonly #history: KronOptions["history"];
  #kron: Kron | undefined;

  constructor(define: (kron: Kron) => void, history: KronOptions["history"] = {}) {
    this.#define = define;
    this.#history = { size: historyBytes, ...history };
  }

  get kron(): Kron {
    return this.#kron as Kron;
  }

  /** With `evicts`, the finished jobs leave memory when the first one finishes after each start. */
  run(evicts: boolean, scenario: () => Promise<void>): Promise<void> {
    return withEviction(evicts, async () => {
      await this.restart();
      await scenario().finally(() => this.kron.shutdown());
    });
  }

  async restart(): Promise<void> {
    await this.#kron?.shutdown();
    const { clock, dataDir } = this;
    const logger = { ...quiet, warn: (fields: object) => void this.warnings.push(fields) };
    this.#kron = new Kron({ dataDir, clock, history: this.#history, logger, snapshot: "file", ipc: false });
    this.kron.task("filler", () => randomBytes(historyBytes / 8));
    this.#define(this.kron);
    await this.kron.start();
  }

  /** Stores `count` results that each take an eighth of the history. */
  async fill(count = 12): Promise<void> {
    for (let left = count; left > 0; left -= 4) {
      await this.kron.enqueueMany(Array.from({ length: Math.min(4, left) }, () => ({ task: "filler", payload: null })));
      await this.settle();
      await this.kron.checkpoint();
    }
  }

  /** Lets the jobs run, and the history be pruned. */
  async settle(duration: Parameters<VirtualClock["advance"]>[0] = "1s"): Promise<void> {
    await this.clock.advance(duration);
    await this.kron.checkpoint();
  }
}
