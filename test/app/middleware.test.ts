import { AsyncLocalStorage } from "node:async_hooks";
import * as assert from "uvu/assert";
import type { Middleware } from "../../src/index.ts";
import { codeOf, createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("middleware");

test.after(removeDirectories);

test("middleware wraps every attempt of tasks and callbacks, first one outermost, embedded or attached", async () => {
  const scope = new AsyncLocalStorage<string>();
  const middleware: Middleware[] = [
    async (_context, next) => `outer(${await next()})`,
    ({ task, attempt }, next) => scope.run(`${task} ${attempt}`, async () => `inner(${await next()})`),
  ];
  const dataDir = freshDirectory();
  const runtimes = { embedded: createKron({ dataDir, middleware }), attached: createKron({ dataDir, middleware }) };
  const retry = { maxAttempts: 2, base: 1 };
  const handler = ({ attempt }: { readonly attempt: number }): unknown => {
    if (attempt === 1) throw new Error("Try again");
    return scope.getStore();
  };
  for (const [mode, kron] of Object.entries(runtimes)) {
    await kron.start({ attach: mode === "attached" });
    const job = await kron.task(mode, { retry }, handler).enqueue();
    assert.is((await job.finished()).result, `outer(inner(${mode} 2))`);
    await kron.schedule(mode, { after: 0, retry }, handler);
    assert.is((await kron.jobs.finished(mode)).result, "outer(inner(undefined 2))");
  }
  await runtimes.attached.shutdown();
  await runtimes.embedded.shutdown();
});

test("middleware sees the handler's own error, and retry.when sees the one that middleware throws", async () => {
  const [original, translated] = [new Error("original"), new Error("translated")];
  const seen: unknown[] = [];
  const translate: Middleware = (_context, next) =>
    next().catch((error: unknown) => {
      seen.push(error);
      throw translated;
    });
  const when = (error: unknown): boolean => {
    seen.push(error);
    return false;
  };
  const kron = createKron({ middleware: [translate] });
  await kron.start();
  await kron.schedule("job", { after: 0, retry: { when } }, () => {
    throw original;
  });
  assert.is((await kron.jobs.finished("job")).error?.message, "translated");
  assert.ok(seen[0] === original && seen[1] === translated);
  await kron.shutdown();
});

test("middleware must be an array of functions", async () => {
  for (const middleware of [() => undefined, [undefined]])
    assert.is(await codeOf(() => createKron({ middleware: middleware as never })), "KRON_OPTION_INVALID");
});

test.run();
