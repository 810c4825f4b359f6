/** `retry.when` decides whether and when to retry, based on the error. */

import * as assert from "uvu/assert";
import { Worker } from "../../src/client/worker.ts";
import type { KronError } from "../../src/index.ts";
import { codeOf, createKron, freshDirectory, nextRun, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("retry.when");

test.after(removeDirectories);

class HttpError extends Error {
  override readonly name = "HttpError";
  readonly details: object;

  readonly status: number;

  constructor(status: number) {
    super(`Status ${status}`);
    this.status = status;
    this.details = { status };
  }
}

test("retry.when can give up, set the delay, or follow the policy, for callbacks and tasks in any process", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  const seen: unknown[] = [];
  const retry = {
    maxAttempts: 4,
    base: 1,
    when: (error: unknown, attempt: number) => {
      const { status } = error as HttpError;
      seen.push([status, attempt]);
      return status === 429 ? 5 : status === 404 ? false : undefined;
    },
  };
  const statuses = [500, 429, 404];
  const fail = ({ attempt }: { readonly attempt: number }): never => {
    throw new HttpError(statuses[attempt - 1] ?? 0);
  };
  for (const [index, instance] of [kron, attached].entries()) {
    instance.task(`call${index}`, { retry }, fail);
    const { state, error } = await (await instance.enqueue(`call${index}`)).finished();
    assert.equal([state, error?.name, error?.message], ["dead", "HttpError", "Status 404"]);
    assert.equal(error?.details, { noRetry: true, status: 404 });
    await instance.schedule(`timer${index}`, { after: 0, retry }, fail);
    assert.is((await instance.jobs.finished(`timer${index}`)).state, "dead");
    const [entry] = await instance.timers.history(`timer${index}`);
    assert.equal(
      entry?.failures.map(({ error: { details } }) => details?.retryAfterMs),
      [undefined, 5, undefined],
    );
  }
  assert.equal(
    seen,
    Array(4)
      .fill([
        [500, 1],
        [429, 2],
        [404, 3],
      ])
      .flat(),
  );
  await attached.shutdown();
  await kron.shutdown();
});

test("retry.when is called for a timeout but not for a cancellation", async () => {
  const kron = createKron();
  await kron.start();
  const errorsSeen: unknown[] = [];
  const when = (error: unknown): boolean => {
    errorsSeen.push((error as KronError).code ?? error);
    return true;
  };
  const untilAborted = ({ signal }: { readonly signal: AbortSignal }): Promise<never> =>
    new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  const started = nextRun(kron, "RUN_STARTED");
  await kron.schedule("stopped", { after: 0, retry: { maxAttempts: 1, when } }, untilAborted);
  const stopped = kron.jobs.finished("stopped");
  await started;
  await kron.timers.cancel("stopped", { abort: true });
  assert.is((await stopped).state, "cancelled");
  assert.equal(errorsSeen, []);
  await kron.schedule("slow", { after: 0, timeout: 5, retry: { maxAttempts: 1, when } }, untilAborted);
  assert.equal(
    [(await kron.jobs.finished("slow")).error?.code, errorsSeen],
    ["KRON_RUN_TIMEOUT", ["KRON_RUN_TIMEOUT"]],
  );
  await kron.shutdown();
});

test("retry.when may be async, and a faulty one doesn't hide the handler's error", async () => {
  const kron = createKron();
  const warned = new Set<string>();
  kron.on("log", ({ jobId, level }) => level === "warn" && warned.add(jobId));
  await kron.start();
  const cases = [
    ["async", async () => false, 1],
    ["null", () => null, 2],
    ["throws", (error: { response: { status: number } }) => error.response.status !== 404, 2],
    ["rejects", () => Promise.reject(new TypeError("No status")), 2],
    ["invalid", () => "soon", 2],
  ] as const;
  for (const [id, when, attempts] of cases) {
    await kron.schedule(id, { after: 0, retry: { maxAttempts: 2, base: 1, when: when as never } }, () => {
      throw new HttpError(500);
    });
    const { error } = await kron.jobs.finished(id);
    assert.equal([id, error?.name, (await kron.jobs.history(id))[0]?.attempts], [id, "HttpError", attempts]);
  }
  assert.equal([...warned], ["throws", "rejects", "invalid"]);
  await kron.shutdown();
});

test("rejects retry.when unless it's a function passed along with a handler", async () => {
  const kron = createKron();
  await kron.start();
  const retry = { when: () => false };
  const options = { after: 0, task: "mail", retry } as const;
  assert.is(await codeOf(() => kron.schedule("mail", options)), "KRON_OPTION_INVALID");
  assert.is(await codeOf(() => kron.enqueue("mail", 1, { retry })), "KRON_OPTION_INVALID");
  assert.throws(() => kron.task("mail", { retry: { when: 5 as never } }, noop), /retry.when to be a function/);
  await kron.shutdown();
});

test("accepts an undefined retry.when", async () => {
  const kron = createKron();
  const retry = { when: undefined };
  kron.task("mail", { retry }, noop);
  await kron.start();
  assert.is((await (await kron.enqueue("mail", 1, { retry })).finished()).state, "completed");
  await kron.shutdown();
});

test("a worker accepts an undefined retry.when", () => {
  new Worker("http://127.0.0.1:1", { token: "unused" }).task("mail", { retry: { when: undefined } }, noop);
});

test("a task's undefined retry options fall back to its queue's", async () => {
  const kron = createKron();
  kron.queue("mail", { retry: { maxAttempts: 9 } });
  kron.task("send", { queue: "mail", retry: { maxAttempts: undefined } }, ({ maxAttempts }) => maxAttempts);
  await kron.start();
  assert.is((await (await kron.enqueue("send")).finished()).result, 9);
  await kron.shutdown();
});

test.run();
