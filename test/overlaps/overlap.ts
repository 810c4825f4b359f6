/** Overlaps two kinds of background work, while callers enqueue, add dependents, update, and remove. */

import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { allowNeededResults } from "../support/erasure-leftovers.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import type { Suite } from "../support/suite.ts";
import { App } from "./app.ts";
import { Caller } from "./caller.ts";
import { type Copy, checkCopy, checkOriginal } from "./oracle.ts";
import { historyBytes, type WorkContext, type WorkName, works } from "./works.ts";

/** The second starts while the first is under way. */
export type Pair = readonly [first: WorkName, second: WorkName];

const names = Object.keys(works) as WorkName[];

export const allPairs: readonly Pair[] = names.flatMap((first) =>
  names.filter((second) => second !== first).map((second): Pair => [first, second]),
);

/** Adds a test for each pair in a directory, and then on PostgreSQL. Set `KRON_ROUNDS` for more seeds. */
export function addOverlapTests(test: Suite, pairs: { directory: readonly Pair[]; postgres: readonly Pair[] }): void {
  const seeds = Array.from({ length: Number(process.env.KRON_ROUNDS ?? 1) }, (_, at) => seedFromEnvironment() + at);
  const titleOf = (place: string, pair: Pair, seed: number): string =>
    `${place}: ${pair.join(" and ")} (KRON_SEED=${seed})`;

  for (const seed of seeds)
    for (const pair of pairs.directory) test(titleOf("directory", pair, seed), () => runPair(pair, seed));

  test.skipRest(postgresMissing);
  let server: PostgresServer | undefined;
  test.after(() => server?.remove());
  for (const seed of seeds) {
    for (const pair of pairs.postgres) {
      test(titleOf("postgres", pair, seed), async () => {
        server ??= await PostgresServer.start("fsync=off");
        await runPair(pair, seed, { url: server.url, schema: `${pair.join("_")}_${seed}` });
      });
    }
  }
}

async function runPair(pair: Pair, seed: number, store?: ConstructorParameters<typeof App>[1]): Promise<void> {
  const [first, second] = [works[pair[0]], works[pair[1]]];
  const random = new Seeded(seed * names.length ** 2 + allPairs.findIndex((other) => `${other}` === `${pair}`));
  const app = new App({ history: { size: historyBytes }, ...first.options, ...second.options }, store);
  const callers = ["a", "b"].map((name) => new Caller(app, name, new Seeded(random.int(0, 2 ** 30))));

  try {
    await app.kron.start();
    // This fills a third of the history, which is about ten segments.
    for (const caller of callers) await caller.prepare(40, historyBytes / 256);
    await app.kron.checkpoint().catch(allowNeededResults);

    const copies = await whileCalling(callers, async (steps) => {
      const context = { app, callers, steps };
      let other: Promise<Copy | undefined> | undefined;
      const overlap = async (): Promise<void> => {
        other ??= steps(random.int(0, 2)).then(() => second.run({ ...context, overlap: () => Promise.resolve() }));
        await other;
      };

      await steps(random.int(2, 5));
      return [await first.run({ ...context, overlap }), await other];
    });

    for (const copy of copies) if (copy !== undefined) await checkCopy(copy, app.hasPruned);
    await checkOriginal(app, callers);
  } finally {
    await app.kron.shutdown({ drain: 0 });
  }
}

/** Keeps the callers busy until `run` has finished. Rejects if it does, or if one of them does. */
async function whileCalling<Result>(
  callers: readonly Caller[],
  run: (steps: WorkContext["steps"]) => Promise<Result>,
): Promise<Result> {
  let isDone = false;
  const stop = (): void => {
    isDone = true;
  };
  const keepCalling = async (caller: Caller): Promise<void> => {
    while (!isDone) await caller.step();
  };
  const steps = async (count: number): Promise<void> => {
    const targets = callers.map(({ stepCount }) => stepCount + count);
    const hasReached = (caller: Caller, at: number): boolean => caller.stepCount >= (targets[at] as number);
    await until(() => isDone || callers.every(hasReached), `the callers have taken ${count} steps`);
  };

  const calling = Promise.all(callers.map(keepCalling)).finally(stop);
  const running = run(steps).finally(stop);
  await Promise.allSettled([calling, running]);
  await calling;
  return running;
}
