/**
 * Trees of jobs, as part of `Workflows`. A root invokes its branches, and each of those invokes a leaf. A leaf sometimes
 * dies, and then its root is retried. A doomed tree's leaves never finish, so only cancelling or removing its root ends it.
 */

import { setTimeout as delay } from "node:timers/promises";
import { type Kron, NonRetriableError, type RunContext, type TenantKron } from "../../src/index.ts";
import type { Seeded } from "../support/seeded.ts";
import { expectedCause, type TreeEvent } from "./tree-checker.ts";

interface Node {
  readonly rootId: string;
  /** Empty for a root, and one character longer at each level. */
  readonly path: string;
  readonly isDoomed: boolean;
}

const task = "workflow-tree";
const maxRoots = 2;
const branchPaths = ["a", "b"];

export class Trees {
  readonly #tenant: TenantKron;
  readonly #random: Seeded;
  readonly #report: (rootId: string, event: TreeEvent) => void;
  readonly #deathChance: number;

  /** Registers the task. */
  constructor(kron: Kron, random: Seeded, report: (rootId: string, event: TreeEvent) => void, isPruned: boolean) {
    this.#tenant = kron.tenant("trees");
    this.#random = random;
    this.#report = report;
    // `history.size` only spares the results of a parent that's unfinished, so a retry might not find them.
    this.#deathChance = isPruned ? 0 : 0.15;

    const retry = { maxAttempts: 50, maxInterruptions: 1_000, base: 5, maxDelay: 50 };
    kron.task<Node>(task, { retry }, (context) => this.#handle(context));
  }

  async takeTurn(mark: string): Promise<void> {
    const { roots } = await this.#tend(0.3);
    if (roots.length >= maxRoots) return;

    const rootId = `${task}-${mark}`;
    const isDoomed = this.#random.chance(0.3);
    await this.#tenant.enqueue(task, { rootId, path: "", isDoomed }, { id: rootId });
    if (!isDoomed) this.#report(rootId, { type: "planted", node: "" });
  }

  /** Ends every doomed tree, and returns the jobs that remain. Only roots are touched, so a stranded child stays. */
  async drain(): Promise<string[]> {
    return (await this.#tend(1)).ids;
  }

  /** Retries the dead roots, and ends some of the doomed ones. */
  async #tend(endChance: number): Promise<{ readonly ids: string[]; readonly roots: readonly unknown[] }> {
    const { jobs } = this.#tenant;
    const { items } = await jobs.list({ state: ["scheduled", "waiting", "running", "retrying", "dead"] });
    const roots = items.filter(({ parentId }) => parentId === undefined);

    for (const { id, state, payload, error } of roots) {
      if (state === "dead") {
        this.#report(id, { type: "retrying", node: "", cause: error?.message ?? "" });
        await jobs.retry(id);
      } else if ((payload as Node).isDoomed && this.#random.chance(endChance)) {
        await (this.#random.chance(0.3) ? jobs.remove(id) : jobs.cancel(id, { abort: this.#random.chance(0.5) }));
        this.#report(id, { type: "felled", node: "" });
      }
    }
    return { ids: items.map(({ id, state }) => `${id} (${state})`), roots };
  }

  async #handle(context: RunContext<Node>): Promise<number> {
    const { jobId, runId, fencingToken: token, payload, invoke, invokeMany, sleep } = context;
    const { rootId, path: node, isDoomed } = payload;
    const die = (): never => {
      this.#report(rootId, { type: "died", node, runId });
      throw new NonRetriableError(expectedCause);
    };
    const receive = (child: string, result: unknown): void =>
      this.#report(rootId, { type: "received", node: child, result });
    this.#report(rootId, { type: "began", node, jobId, token });

    if (node === "") {
      const branches = branchPaths.map((path) => ({ payload: { ...payload, path } }));
      const outcomes = await invokeMany("branches", task, branches);
      for (const [index, { state, result }] of outcomes.entries())
        if (state === "completed") receive(branchPaths[index] as string, result);
      if (outcomes.some(({ state }) => state !== "completed")) die();

      // The next attempt reads the outcomes again.
      await sleep("settle", 5);
    } else if (branchPaths.includes(node)) {
      receive(`${node}1`, await invoke("leaf", task, { ...payload, path: `${node}1` }));
    } else {
      await (isDoomed ? sleep("forever", "30d") : delay(this.#random.int(0, 10)));
      if (this.#random.chance(this.#deathChance)) die();
    }

    if (this.#random.chance(0.1)) throw new Error("boom");
    this.#report(rootId, { type: "returned", node, token });
    return token;
  }
}
