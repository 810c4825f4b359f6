/** A handler's side of `invoke` and `invokeMany`. */

import { deepEqual, match, rejects, strictEqual } from "node:assert/strict";
import { z } from "zod";
import {
  type Callback,
  defineTask,
  type Kron,
  NonRetriableError,
  type RunContext,
  SnoozeError,
} from "../../../src/index.ts";
import { runTask } from "../../../src/testing.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { startJob } from "./start-job.ts";

const test = suite("invoke and invokeMany");
const toChildren = <Payload>(payloads: readonly Payload[]) => payloads.map((payload) => ({ payload }));

/** Like `startJob`, with a task "ship" that records its calls, and dies for the orders in `unshippable`. */
async function startParent(...args: Parameters<typeof startJob>) {
  const job = await startJob(...args);
  const shipped: unknown[] = [];
  const unshippable = new Set<unknown>(["lost"]);
  job.kron.task("ship", { retry: false }, ({ payload }) => {
    shipped.push(payload);
    if (unshippable.has(payload)) throw Object.assign(new Error("No courier"), { code: "E_COURIER" });
    return `shipped ${payload}`;
  });
  return { ...job, shipped, unshippable, get: () => job.kron.jobs.get("job") };
}

test("a child runs once, and its parent holds no slot and uses no attempt", async () => {
  await using job = await startParent(
    async ({ jobId, invoke, sleep, attempt }) => {
      if (jobId !== "job") return "child";
      const results = [await invoke("self", "flow"), await invoke("ship", "ship", "book", { after: "1h" })];
      await sleep("rest", "1d");
      return [...results, attempt];
    },
    { concurrency: 1, maxAttempts: 1 },
  );
  await job.runDue();
  deepEqual((await job.get())?.waitingFor, { kind: "children", name: "ship" });

  deepEqual(await job.finish(), ["completed", ["child", "shipped book", 1]]);
  deepEqual(job.shipped, ["book"]);
});

test("invokeMany reports each child's outcome, in order", async () => {
  await using job = await startParent(async ({ invokeMany }) => {
    const outcomes = await invokeMany("ship", "ship", toChildren(["book", "lost", "pen"]));
    const none = await invokeMany("nothing", "ship", []);
    return [...outcomes, ...none].map(({ state, result, error }) => [state, result ?? error?.code]);
  });
  const outcomes = [
    ["completed", "shipped book"],
    ["dead", "E_COURIER"],
    ["completed", "shipped pen"],
  ];
  deepEqual(await job.runDue(), ["completed", outcomes]);
});

test("payloads and results have their tasks' types", async () => {
  const resize = defineTask<{ url: string }, { bytes: Uint8Array }>("resize");
  await using job = await startJob(async ({ invoke, invokeMany }) => {
    const { bytes } = await invoke("one", resize, { url: "a" });
    const [many] = await invokeMany("many", resize, [{ payload: { url: "b" }, priority: 1 }]);
    const [image, total] = await invokeMany("mixed", [{ task: resize, payload: { url: "c" } }, { task: count }]);
    const named = await invoke<number>("named", "count");

    const buffers = [bytes, many?.result?.bytes, image.result?.bytes] satisfies (Buffer | undefined)[];
    return [buffers.join(), total.result?.toFixed(), named.toFixed(), (await invoke("bare", count)).toFixed()];
  });
  job.kron.task(resize, ({ payload }) => ({ bytes: Buffer.from(payload.url) }));
  const count = job.kron.task("count", () => 7);
  deepEqual(await job.runDue(), ["completed", ["a,b,c", "7", "7", "7"]]);

  void (({ invoke, invokeMany }: RunContext) => [
    // @ts-expect-error The payload is required.
    invoke("a", resize),
    // @ts-expect-error The URL is a string.
    invoke("a", resize, { url: 1 }),
    // @ts-expect-error Kron chooses the ID.
    invoke("a", resize, { url: "a" }, { id: "mine" }),
    // @ts-expect-error The URL is a string.
    invokeMany("a", resize, [{ payload: { url: 1 } }]),
    // @ts-expect-error The call has the task.
    invokeMany("a", resize, [{ task: count, payload: { url: "a" } }]),
    // @ts-expect-error Each child is checked against its own task.
    invokeMany("a", [{ task: count }, { task: resize, payload: 1 }]),
  ]);
});

test("a child that didn't complete rejects with its error as the cause", async () => {
  await using job = await startParent(async ({ invoke }) => {
    const calls = [
      () => invoke("dead", "ship", "lost"),
      () => invoke("missed", "unhandled", null, { expireAfter: "1m" }),
      () => invoke("large", "dump"),
    ];
    const errors = [];
    for (const call of calls)
      errors.push(await call().catch(({ code, details, cause }) => [code, details.state, cause?.code ?? "none"]));
    return errors;
  });
  job.kron.task("dump", () => "x".repeat(300_000));
  await job.kron.clock.advance("1h");

  const [dead, missed, large] = ((await job.get())?.result ?? []) as string[][];
  deepEqual(dead, ["KRON_DEPENDENCY_FAILED", "dead", "E_COURIER"]);
  deepEqual([missed?.[0], large], ["KRON_DEPENDENCY_FAILED", ["KRON_DEPENDENCY_FAILED", "completed", "none"]]);
});

test("an uncaught failure kills the parent at once, and one retry repairs it", async () => {
  await using job = await startParent(({ invoke }) => invoke("ship", "ship", "lost"));
  deepEqual(await job.runDue(), ["dead", "KRON_DEPENDENCY_FAILED"]);
  strictEqual((await job.get())?.error?.step, "ship");

  job.unshippable.clear();
  await job.kron.jobs.retry("job");
  deepEqual(await job.runDue(), ["completed", "shipped lost"]);
});

test("a handler that throws its own error hasn't carried on, so only a manual retry reaches the child", async () => {
  await using job = await startParent(
    async ({ invokeMany }) => {
      const outcomes = await invokeMany("ship", "ship", toChildren(["book", "lost"]));
      if (outcomes.some(({ state }) => state !== "completed")) throw new Error("Incomplete");
      return "done";
    },
    { maxAttempts: 3 },
  );
  deepEqual(await job.finish(), ["dead", "Incomplete"]);
  deepEqual(job.shipped, ["book", "lost"]);

  job.unshippable.clear();
  await job.kron.jobs.retry("job");
  deepEqual(await job.finish(), ["completed", "done"]);
  deepEqual(job.shipped, ["book", "lost", "lost"]);
});

const waysToCarryOn: Readonly<Record<string, (context: RunContext) => unknown>> = {
  "a step": ({ step }) => step("refund", noop),
  "a wait": ({ sleep }) => sleep("rest", "1m"),
  "another call": ({ invoke }) => invoke("return", "ship", "refund"),
  "a snooze": ({ snoozeCount }) => snoozeCount === 1 && Promise.reject(new SnoozeError("1m")),
};

for (const [way, carryOn] of Object.entries(waysToCarryOn)) {
  test(`a failure stands once the handler has carried on to ${way}`, async () => {
    let isMailDown = true;
    await using job = await startParent(async (context) => {
      const result = await context.invoke("ship", "ship", "lost").catch(() => "refunded");
      await carryOn(context);
      if (isMailDown) throw new NonRetriableError("No mail");
      return result;
    });
    deepEqual(await job.finish(), ["dead", "No mail"]);

    isMailDown = false;
    job.unshippable.clear();
    await job.kron.jobs.retry("job");
    deepEqual(await job.finish(), ["completed", "refunded"]);
    strictEqual(job.shipped.filter((order) => order === "lost").length, 1);
  });
}

test("a failure that the handler has acted on stands, even if the child has since completed", async () => {
  let isMailDown = true;
  await using job = await startParent(async ({ invokeMany, step }) => {
    // These outcomes are too large to copy, so every attempt reads them from the history.
    const [, lost] = await invokeMany("ship", "ship", toChildren(["book".repeat(2_000), "lost"]));
    await step("refund", noop);
    if (isMailDown) throw new NonRetriableError("No mail");
    return lost?.state;
  });
  await job.runDue();

  job.unshippable.clear();
  await job.kron.jobs.retryMany({ task: "ship", state: "dead" }, { keepProgress: true });
  await job.runDue();
  strictEqual(await job.kron.jobs.count({ task: "ship", state: "completed" }), 2);

  isMailDown = false;
  await job.kron.jobs.retry("job");
  deepEqual(await job.runDue(), ["completed", "dead"]);
});

test("a plain retry revives a job once the deploy that changed its list is rolled back", async () => {
  let order = "book";
  await using job = await startParent(async ({ invokeMany, sleep }) => {
    const [outcome] = await invokeMany("ship", "ship", toChildren([order]));
    await sleep("rest", "1h");
    return outcome?.result;
  });
  await job.runDue();

  order = "pen";
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);

  order = "book";
  await job.kron.jobs.retry("job");
  deepEqual(await job.finish(), ["completed", "shipped book"]);
});

const changedLists = {
  "in another order": [
    { task: "ship", payload: "pen" },
    { task: "ship", payload: "book" },
  ],
  "with another task": [
    { task: "ship", payload: "book" },
    { task: "flow", payload: "pen" },
  ],
  "that's shorter": [{ task: "ship", payload: "book" }],
};

for (const [change, changed] of Object.entries(changedLists)) {
  test(`a replay with a list ${change} makes the job dead`, async () => {
    const first = [
      { task: "ship", payload: "book" },
      { task: "ship", payload: "pen" },
    ];
    await using job = await startParent(({ invokeMany, snoozeCount }) =>
      invokeMany("ship", snoozeCount ? changed : first),
    );
    deepEqual(await job.runDue(), ["dead", "KRON_OPTION_INVALID"]);
    strictEqual((await job.get())?.error?.step, "ship");
  });
}

test("keepProgress accepts a changed list, but only of the same length", async () => {
  let orders: unknown[] = ["book", "pen"];
  await using job = await startParent(async ({ invokeMany, sleep }) => {
    const outcomes = await invokeMany("ship", "ship", toChildren(orders));
    await sleep("rest", "1h");
    return outcomes.map(({ result }) => result);
  });
  await job.runDue();

  orders = [{ item: "book" }];
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
  await job.kron.jobs.retry("job", { keepProgress: true });
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);

  orders = [{ item: "book" }, { item: "pen" }];
  await job.kron.jobs.retry("job");
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
  await job.kron.jobs.retry("job", { keepProgress: true });
  deepEqual(await job.finish(), ["completed", ["shipped book", "shipped pen"]]);
  deepEqual(job.shipped, ["book", "pen"]);
});

const keepsProgress = {
  "a retry": (kron: Kron) => kron.jobs.retry("job", { keepProgress: true }),
  "an edit": async (kron: Kron) => {
    await kron.jobs.update("job", { payload: "edited" }, { keepProgress: true });
    await kron.jobs.retry("job");
  },
};

for (const [change, keepProgress] of Object.entries(keepsProgress)) {
  test(`${change} with keepProgress doesn't accept the list that follows one of another length`, async () => {
    let orders = ["book", "pen"];
    await using job = await startParent(async ({ invokeMany, sleep }) => {
      await invokeMany("ship", "ship", toChildren(orders));
      await sleep("rest", "1h");
    });
    await job.runDue();

    orders = ["book", "pen", "ink"];
    await job.finish();
    await keepProgress(job.kron);
    await job.finish();

    orders = ["pen", "ink"];
    await job.kron.jobs.retry("job");
    deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
  });
}

for (const [when, first] of [
  ["that has ended", "pen"],
  ["whose children it retries", "lost"],
]) {
  test(`keepProgress accepts a changed list only once, for a call ${when}`, async () => {
    let orders: unknown[] = ["book", first];
    await using job = await startParent(async ({ invokeMany, sleep }) => {
      const outcomes = await invokeMany("ship", "ship", toChildren(orders));
      if (outcomes.some(({ error }) => error)) throw new NonRetriableError("Not shipped");
      await sleep("rest", "1h");
      await sleep("more", "1h");
      return outcomes.map(({ result }) => result);
    });
    const acceptChange = async (changed: unknown[]): Promise<void> => {
      orders = changed;
      if ((await job.get())?.state === "dead") await job.kron.jobs.retry("job");
      deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
      await job.kron.jobs.retry("job", { keepProgress: true });
    };
    await job.runDue();
    job.unshippable.clear();

    await acceptChange([{ item: "book" }, { item: first }]);
    await job.runDue();
    strictEqual((await job.get())?.waitingFor?.kind, "sleep");

    await acceptChange([{ item: first }, { item: "book" }]);
    orders = [{ sku: "book" }, { sku: first }];
    deepEqual(await job.finish(), ["completed", ["shipped book", `shipped ${first}`]]);
  });
}

test("keepProgress doesn't accept a changed list because an earlier run died of one", async () => {
  let orders = ["book", "pen"];
  await using job = await startParent(async ({ invokeMany, sleep }) => {
    await invokeMany("ship", "ship", toChildren(orders));
    await sleep("rest", "1h");
    await sleep("more", "1h");
  });
  await job.runDue();

  orders = ["Book", "Pen"];
  await job.finish();
  await job.kron.jobs.retry("job", { keepProgress: true });
  await job.runDue();
  await job.kron.jobs.cancel("job");

  orders = ["Pen", "Book"];
  await job.kron.jobs.retry("job", { keepProgress: true });
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
});

test("a restart from a call forgets the list that keepProgress accepted", async () => {
  let orders = ["book"];
  await using job = await startParent(async ({ invokeMany, sleep }) => {
    const outcomes = await invokeMany("ship", "ship", toChildren(orders));
    await sleep("rest", "1h");
    await sleep("more", "1h");
    return outcomes.map(({ result }) => result);
  });
  await job.runDue();

  orders = ["Book"];
  await job.finish();
  await job.kron.jobs.retry("job", { keepProgress: true });
  await job.runDue();

  orders = ["pen"];
  await job.finish();
  await job.kron.jobs.retry("job", { from: "ship" });
  deepEqual(await job.finish(), ["completed", ["shipped pen"]]);
});

test("a replay of invoke may pass another payload", async () => {
  await using job = await startParent(({ invoke, snoozeCount }) => invoke("ship", "ship", snoozeCount));
  deepEqual(await job.runDue(), ["completed", "shipped 0"]);
});

test("a handler that changes its outcomes doesn't change a replay's", async () => {
  await using job = await startParent(async ({ invoke, sleep }) => {
    const pages = await invoke<number[]>("list", "list");
    pages.push(3);
    await sleep("rest", "1h");
    return pages;
  });
  job.kron.task("list", () => [1, 2]);
  deepEqual(await job.finish(), ["completed", [1, 2, 3]]);
});

const ship = ({ invoke }: RunContext, name = "ship") => invoke(name, "ship", "book");
const untyped = (context: RunContext) =>
  context as unknown as Record<"invoke" | "invokeMany", (...args: unknown[]) => unknown>;
const mistakes: readonly (readonly [string, RegExp, Callback])[] = [
  ["beside another call", /invokeMany/, (context) => Promise.all([ship(context), ship(context, "again")])],
  ["after a step that's beside it", /invokeMany/, (context) => Promise.all([context.step("a", noop), ship(context)])],
  ["before a step that's beside it", /invokeMany/, (context) => Promise.all([ship(context), context.step("a", noop)])],
  ["in a race with a sleep", /invokeMany/, (context) => Promise.race([ship(context), context.sleep("a", "1h")])],
  ["that isn't awaited", /await/, (context) => void ship(context)],
  ["inside a step", /inside the step/, (context) => context.step("a", () => ship(context))],
  ["with a step's name", /already used/, (context) => context.step("ship", noop).then(() => ship(context))],
  ["with an ID", /\bid\b/, (context) => untyped(context).invoke("a", "ship", 1, { id: "mine" })],
  ["with a command", /command/, (context) => untyped(context).invoke("a", "ship", 1, { command: ["true"] })],
  [
    "that claims to be validated",
    /isValidated/,
    (context) => untyped(context).invoke("a", "ship", 1, { isValidated: true }),
  ],
  ["with an invalid option", /after/, ({ invoke }) => invoke("a", "ship", 1, { after: "soon" as never }).catch(noop)],
  ["with a bare payload", /payload/, (context) => untyped(context).invokeMany("a", "ship", [{ group: "a" }])],
  [
    "with two tasks for a child",
    /task/,
    (context) => untyped(context).invokeMany("a", "flow", [{ task: "ship", payload: 1 }]),
  ],
  ["with an undefined task", /task/, (context) => untyped(context).invokeMany("a", undefined, [{ task: "ship" }])],
  ["with a list for a task", /task/, (context) => untyped(context).invokeMany("a", [{ task: "ship" }], [])],
  [
    "with options for every child",
    /no options for its children/,
    (context) => untyped(context).invokeMany("a", "ship", toChildren([1]), { after: 1 }),
  ],
];

for (const [name, message, handler] of mistakes) {
  test(`a call ${name} makes the job dead, and creates no child`, async () => {
    await using job = await startParent(handler);
    strictEqual((await job.runDue())[0], "dead");
    match((await job.get())?.error?.message ?? "", message);
    strictEqual(await job.kron.jobs.count({}), 1);
  });
}

for (const way of ["name", "definition"]) {
  test(`the schema, group, and cost apply to a task that's given by its ${way}`, async () => {
    const schema = z.object({ customer: z.string(), tokens: z.number() });
    const ask = defineTask("ask", { schema, group: ({ customer }) => customer, cost: ({ tokens }) => tokens });
    const check = defineTask("check", { schema: schema.refine(async ({ tokens }) => tokens > 0) });
    const taskOf = (task: typeof ask) => (way === "name" ? task.name : task) as string;
    await using job = await startJob(({ invoke }) => invoke("ask", taskOf(ask), { customer: "ada", tokens: 40 }));
    job.kron.task("invalid", ({ invoke }) => invoke("check", taskOf(check), { customer: "ada", tokens: 0 }));
    if (way === "name") for (const task of [ask, check]) job.kron.task(task, noop);
    const invalid = await job.kron.enqueue("invalid");
    await job.runDue();

    const [child] = (await job.kron.jobs.list({ task: "ask" })).items;
    deepEqual([child?.group, child?.cost, child?.parentId], ["ada", 40, "job"]);
    const { state, error } = (await invalid.get()) ?? {};
    deepEqual([state, error?.code, await job.kron.jobs.count({ task: "check" })], ["dead", "KRON_PAYLOAD_INVALID", 0]);
  });
}

test("a replay doesn't repeat the lines before a call", async () => {
  await using job = await startParent(async (context) => {
    context.log("starting");
    await ship(context);
    context.log("shipped");
    await context.sleep("rest", "1h");
  });
  await job.finish();
  deepEqual(job.lines, ["info starting", "info shipped"]);
});

test("a call that a deploy adds in a job's past holds it", async () => {
  let isDeployed = false;
  await using job = await startParent(async (context) => {
    if (isDeployed) await ship(context);
    await context.sleep("rest", "1h");
  });
  await job.runDue();

  isDeployed = true;
  await job.kron.clock.advance("1h");
  strictEqual((await job.get())?.hold?.step, "ship");
});

test("a timer's own handler can't have children", async () => {
  await using job = await startParent(noop);
  await job.kron.schedule("nightly", { after: 0 }, (context) => ship(context));
  await job.runDue();

  const { state, error } = (await job.kron.jobs.get("nightly")) ?? {};
  deepEqual([state, error?.code], ["dead", "KRON_OPTION_INVALID"]);
});

test("runTask says how to test a handler that has children", async () => {
  const handler = (context: RunContext) => ship(context);
  await rejects(runTask(handler), { code: "KRON_OPTION_INVALID", message: /runTask/ });
  strictEqual(await runTask(handler, undefined, { invoke: async () => "replaced" as never }), "replaced");
});

test.run();
