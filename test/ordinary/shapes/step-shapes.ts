/** The shapes that people's handlers take, mistakes included, and how each one's job has to end. */

import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { SnoozeError } from "../../../src/core/model/items/retry.ts";
import type { RunContext } from "../../../src/index.ts";

export interface ShapePayload {
  readonly name: string;
  /** A file that has the job's effects so far, one to a line. It stands for the app's database. */
  readonly path: string;
}

/** What a handler can do besides calling Kron. */
interface World {
  /** A day passes in each wait. */
  readonly day: number;
  /** Returns a step's function, which has this effect. */
  does(effect: string): () => void;
  count(effect: string): number;
  /** Throws the first time that it's given a key. */
  failOnce(key?: string): void;
}

interface Shape {
  handler(context: RunContext, world: World): unknown;
  /** `skipped` is dead with `KRON_STEP_SKIPPED`, and `failed` is dead with the handler's own error. */
  readonly end: "completed" | "held" | "skipped" | "failed";
  readonly effects: string;
}

export const module = new URL(import.meta.url);

const noop = (): void => undefined;

function fail(): never {
  throw new Error("503");
}

const timeChecks: Record<string, Shape> = {
  "a time check around a sleep and a step": {
    async handler({ step, sleep }, { day, does }) {
      await step("confirm", does("confirm"));
      if (day >= 1) return;
      await sleep("until", 1);
      await step("remind", does("remind"));
    },
    end: "skipped",
    effects: "confirm",
  },
  "a time check around a sleep and a step, in a loop": {
    async handler({ step, sleep }, { day, does }) {
      await step("load", noop);
      for (const due of [1, 2, 3].filter((each) => each > day)) {
        await sleep(`until-${due}`, 1);
        await step(`send-${due}`, does("send"));
      }
    },
    end: "held",
    effects: "",
  },
  "a time check around a sleep, and then a step": {
    async handler({ step, sleep }, { day, does }) {
      if (day < 1) await sleep("until", 1);
      await step("send", does("send"));
    },
    end: "held",
    effects: "",
  },
  "a time check around a sleep with one name, in a loop": {
    async handler({ step, sleep }, { day, does }) {
      await step("load", noop);
      for (const due of [1, 2, 3]) {
        if (day < due) await sleep("until", 1);
        await step(`send-${due}`, does("send"));
      }
    },
    end: "held",
    effects: "",
  },
  "a time check around a sleep, with no step after it": {
    async handler({ sleep }, { day, does }) {
      if (day < 1) await sleep("until", 1);
      does("send")();
    },
    end: "skipped",
    effects: "send",
  },
  "a poll outside a step": {
    async handler({ sleep }, { day, does }) {
      while (day < 2) await sleep("poll", 1);
      does("ready")();
    },
    end: "skipped",
    effects: "ready",
  },
  "a poll outside a step, with allowChange()": {
    async handler({ sleep, allowChange }, { day, does }) {
      while (day < 2) await sleep("poll", 1);
      does("ready")();
      return allowChange();
    },
    end: "completed",
    effects: "ready",
  },
};

const statusGuards: Record<string, Shape> = {
  "a guard on its own status, and a wait": {
    async handler({ step, sleep }, { count, does }) {
      if (count("ask") > 0) return;
      await step("ask", does("ask"));
      await sleep("rest", 1);
      await step("pay", does("pay"));
    },
    end: "skipped",
    effects: "ask",
  },
  "a guard on its own status, and a step that fails": {
    async handler({ step }, { count, does }) {
      if (count("charge") > 0) return;
      await step("charge", does("charge"));
      await step("ship", fail);
    },
    end: "skipped",
    effects: "charge",
  },
  "a guard on its own status, and an error between steps": {
    async handler({ step }, { count, does, failOnce }) {
      if (count("charge") > 0) return;
      await step("charge", does("charge"));
      failOnce();
      await step("ship", does("ship"));
    },
    end: "skipped",
    effects: "charge",
  },
  "a guard on a status that its child sets": {
    async handler({ step, invoke, payload }, { count, does }) {
      if (count("child") > 0) return;
      await invoke("child", "child", payload);
      await step("ship", does("ship"));
    },
    end: "skipped",
    effects: "child",
  },
  // It loses "mail-a", but looks just like a sweep, so it only gets a warning.
  "a check for duplicates in a loop, and an error between steps": {
    async handler({ step }, { count, does, failOnce }) {
      for (const row of ["a", "b"].filter((each) => count(`alert-${each}`) === 0)) {
        await step(`alert-${row}`, does(`alert-${row}`));
        failOnce();
        await step(`mail-${row}`, does(`mail-${row}`));
      }
    },
    end: "completed",
    effects: "alert-a alert-b mail-b",
  },
};

const deletedRows: Record<string, Shape> = {
  "a row that's deleted during a sleep, and a guard at the top": {
    async handler({ step, sleep }, { day, does }) {
      if (day >= 1) return;
      await sleep("rest", 1);
      await step("send", does("send"));
    },
    end: "skipped",
    effects: "",
  },
  "a row that's deleted, and a guard with allowChange()": {
    async handler({ step, sleep, allowChange }, { day, does }) {
      if (day >= 2) return allowChange();
      for (const due of [1, 2, 3]) {
        await sleep(`until-${due}`, 1);
        await step(`send-${due}`, does(`send-${due}`));
      }
    },
    end: "completed",
    effects: "send-1",
  },
  "a row that's deleted, and a check after the sleep": {
    async handler({ step, sleep }, { day, does }) {
      await sleep("rest", 1);
      if (day < 1) await step("send", does("send"));
    },
    end: "completed",
    effects: "",
  },
  "a row that's deleted, and a check in a step": {
    async handler({ step, sleep }, { day, does }) {
      await sleep("rest", 1);
      if (await step("exists", () => day < 1)) await step("send", does("send"));
    },
    end: "completed",
    effects: "",
  },
  "a row that's deleted while its step backs off": {
    handler: ({ step, attempt }) => attempt > 1 || step("send", fail),
    end: "skipped",
    effects: "",
  },
};

function pendingOf(rows: string, { count }: World): string[] {
  return [...rows].filter((row) => count(row) === 0);
}

const sweeps: Record<string, Shape> = {
  "a sweep whose rows each fail twice": {
    async handler({ step }, world) {
      for (const row of pendingOf("abcdef", world)) {
        await step(row, () => {
          for (const key of ["first", "second"]) world.failOnce(`${key}-${row}`);
          world.does(row)();
        });
      }
    },
    end: "completed",
    effects: "a b c d e f",
  },
  "a sweep with an error after its last row": {
    async handler({ step }, world) {
      for (const row of pendingOf("ab", world)) await step(row, world.does(row));
      world.failOnce();
    },
    end: "skipped",
    effects: "a b",
  },
  "a sweep with an error after each row": {
    async handler({ step }, world) {
      for (const row of pendingOf("abcdef", world)) {
        await step(row, world.does(row));
        world.failOnce(row);
      }
    },
    end: "failed",
    effects: "a b c",
  },
  "a sweep that snoozes between rows": {
    async handler({ step }, world) {
      const [row = "", ...rest] = pendingOf("abcdefghijklmn", world);
      await step(row, world.does(row));
      if (rest.length > 0) throw new SnoozeError(1);
    },
    end: "completed",
    effects: "a b c d e f g h i j k l m n",
  },
  "a fixed list with two errors after each row": {
    async handler({ step }, { does, failOnce }) {
      for (const row of "abcdef") {
        await step(row, does(row));
        for (const key of ["first", "second"]) failOnce(`${key}-${row}`);
      }
    },
    end: "completed",
    effects: "a b c d e f",
  },
};

function charge({ step }: RunContext, { does }: World): Promise<void> {
  return step(`charge-${randomUUID()}`, () => nextTurn().then(does("charge")));
}

const thrice = { end: "failed", effects: "charge charge charge" } as const;

const changingNames: Record<string, Shape> = {
  "a random name, and a later step that fails": {
    handler: (context, world) => charge(context, world).then(() => context.step("receipt", fail)),
    ...thrice,
  },
  "a random name, and an error outside the steps": {
    async handler(context, world) {
      await context.step("load", noop);
      await charge(context, world);
      fail();
    },
    ...thrice,
  },
  "a random name on the step that fails too": {
    handler: (context, world) => charge(context, world).then(() => context.step(`receipt-${randomUUID()}`, fail)),
    ...thrice,
  },
  "a random name beside a step that fails": {
    handler: (context, world) => Promise.all([context.step("receipt", fail), charge(context, world)]),
    ...thrice,
  },
  "a random name, and then a catch": {
    async handler(context, world) {
      await charge(context, world);
      await context.step("receipt", fail).catch(async (error: unknown) => {
        await context.step("undo", world.does("undo"));
        throw error;
      });
    },
    end: "failed",
    effects: "charge charge charge undo",
  },
  "a growing list before a step that fails": {
    async handler({ step, attempt }, { does }) {
      for (let row = 0; row < attempt; row++) await step(`row-${row}`, does("charge"));
      await step("receipt", fail);
    },
    ...thrice,
  },
  "a random name, and then a wait": {
    handler: (context, world) => charge(context, world).then(() => context.sleep("rest", 1)),
    end: "held",
    effects: "charge",
  },
};

function sendEach({ step }: RunContext, rows: readonly number[]): void {
  rows.forEach(async (row) => {
    await step(`send-${row}`, row === 2 ? fail : noop);
  });
}

const branches: Record<string, Shape> = {
  "forEach(async …) with a step that fails": {
    handler: (context) => sendEach(context, [1, 2]),
    end: "failed",
    effects: "",
  },
  "a step, and then forEach(async …) with one that fails": {
    handler: async (context) => sendEach(context, await context.step("load", () => [1, 2])),
    end: "failed",
    effects: "",
  },
  "Promise.any with a loser that always fails": {
    handler({ step }) {
      const winner = step("fast", () => "won");
      return Promise.any([winner, step("slow", () => winner.then(() => nextTurn()).then(fail))]);
    },
    end: "completed",
    effects: "",
  },
};

export const shapes: Readonly<Record<string, Shape>> = {
  ...timeChecks,
  ...statusGuards,
  ...deletedRows,
  ...sweeps,
  ...changingNames,
  ...branches,
};

/** Leaves out the lines that `failOnce` keeps for itself. */
export function readEffects(path: string): string[] {
  return readLines(path).filter((line) => !line.startsWith("!"));
}

export function runShape(context: RunContext<ShapePayload>): unknown {
  const { name, path } = context.payload;
  const does = (effect: string) => () => appendFileSync(path, `${effect}\n`);
  const count = (effect: string) => readLines(path).filter((line) => line === effect).length;
  const failOnce = (key = ""): void => {
    if (count(`!${key}`) > 0) return;
    does(`!${key}`)();
    fail();
  };
  return shapes[name]?.handler(context, { day: context.snoozeCount, does, count, failOnce });
}

export function runChild({ payload }: RunContext<ShapePayload>): void {
  appendFileSync(payload.path, "child\n");
}

function readLines(path: string): string[] {
  return readFileSync(path, "utf8").split("\n").slice(0, -1);
}
