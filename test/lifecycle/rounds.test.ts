/** Follows a loop through random deploys, renames, rollbacks, releases, signals, and snapshots, beside `RoundModel`. */

import { deepEqual, strictEqual } from "node:assert/strict";
import { Kron, type RunContext } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { type Line, type Observed, RoundModel } from "./round-model.ts";

const test = suite("round model");
/** A tick lasts until the next full hour, and so does a sleep. */
const hourMs = 3_600_000;

/** No release removes the last line, so every round waits. */
const firstRelease: readonly Line[] = [
  { kind: "step", name: "bill" },
  { kind: "sleep", name: "grace" },
  { kind: "waitFor", name: "approval" },
  { kind: "step", name: "pay" },
  { kind: "sleep", name: "month" },
];

function changeCode(random: Seeded, code: readonly Line[], name: string): readonly Line[] {
  const at = random.int(0, code.length - 1);
  const line = code[at] as Line;
  const canRename = (line.kind === "step" || line.kind === "sleep") && (line.guard ?? line.formerly) === undefined;
  if (canRename && random.chance(0.3)) return code.with(at, { ...line, name, formerly: line.name });
  if (at < code.length - 1 && random.chance(0.4))
    return random.chance(0.5) ? code.toSpliced(at, 1) : code.with(at, { kind: "removed", name: line.name });

  const kind = random.pick(["step", "step", "sleep"] as const);
  return code.toSpliced(at, 0, { kind, name, guard: random.pick([undefined, "isPast", "allowChange"] as const) });
}

async function follow(code: readonly Line[], context: RunContext, onStep: (effect: string, key: string) => void) {
  const { cursor: round = 1, step, sleep, waitFor, isPast, allowChange, nextRound } = context;
  for (const { kind, name, formerly, guard } of code) {
    if (kind === "removed" || guard === "allowChange") allowChange(name);
    if (guard === "isPast" && isPast(name)) continue;

    if (kind === "step")
      await step(name, ({ idempotencyKey }) => onStep(`${round} ${name}`, idempotencyKey), { formerly });
    if (kind === "sleep")
      await sleep(name, new Date((Math.floor(context.startedAt.getTime() / hourMs) + 1) * hourMs), { formerly });
    if (kind === "waitFor") await waitFor(name, { timeout: "1000d" });
  }
  return nextRound(Number(round) + 1);
}

async function checkRounds(seed: number, length: number): Promise<void> {
  const [random, clock, dataDir, model] = [new Seeded(seed), new VirtualClock(), freshDirectory(), new RoundModel()];
  const releases = [firstRelease];
  const effects: string[] = [];
  const keys = new Set<string>();
  let code = firstRelease;

  const start = async (): Promise<Kron> => {
    const app = new Kron({ dataDir, clock, logger: false, ipc: false, snapshot: "file" });
    app.task("loop", (context) => follow(code, context, (effect, key) => void (effects.push(effect) && keys.add(key))));
    await app.start();
    await app.enqueue("loop", null, { id: "job" });
    model.deploy(code);
    return app;
  };
  const observe = async (): Promise<Observed> => {
    const { cursor = 1, waitingFor, hold } = (await kron.jobs.get("job")) ?? {};
    return { round: Number(cursor), effects, waitingFor: waitingFor?.name, heldBy: hold?.step };
  };

  let kron = await start();
  try {
    for (let turn = 0; turn < length; turn++) {
      // A new step may give other branches a few seconds.
      await clock.advance("6s");
      deepEqual(await observe(), model.observed, `KRON_SEED=${seed}, turn ${turn}: ${JSON.stringify(code)}`);

      const op = random.pick(["tick", "tick", "tick", "signal", "signal", "deploy", "rollback", "release"] as const);
      if (op === "tick") {
        await clock.advance(hourMs - (clock.nowMs() % hourMs));
        model.tick(code);
      } else if (op === "signal") {
        strictEqual((await kron.jobs.signal("job", "approval")).changed, model.signal(code, "approval"));
      } else if (op === "release") {
        const { changedCount } = await kron.jobs.retryMany({ task: "loop" }, { keepProgress: true });
        strictEqual(changedCount === 1, model.release(code));
      } else {
        if (random.chance(0.5)) await kron.checkpoint();
        await kron.shutdown();
        code = op === "deploy" ? changeCode(random, code, `new-${turn}`) : random.pick(releases);
        releases.push(code);
        kron = await start();
      }
    }
    strictEqual(keys.size, effects.length);
  } finally {
    await kron.shutdown();
  }
}

for (let round = 0; round < Number(process.env.KRON_ROUNDS ?? roundsOf(10)); round++) {
  const seed = seedFromEnvironment() + round;
  test.slow(`a loop agrees with the model (seed ${seed})`, () => checkRounds(seed, 40));
}

test("a loop agrees with the model in a short sequence", () => checkRounds(seedFromEnvironment(), 6));

test.run();
