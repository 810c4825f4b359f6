/** Deploys in which the process that schedules is itself replaced. */

import { equal, is } from "uvu/assert";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, nextRun, noop } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { oneOf } from "./definitions.ts";

const test = suite("releases that replace each other");

/** An app with one task, `charge`. */
class App {
  readonly clock = new VirtualClock();
  readonly charged: unknown[] = [];
  readonly #dataDir = freshDirectory();
  #kron: Kron | undefined;

  /** Replaces the running release with one that has the task in `queue`, and lets a minute pass. */
  async deploy(queue: string, limits: { concurrency?: number; rate?: "2/1h" } = {}): Promise<Kron> {
    await this.#kron?.shutdown();
    const kron = createKron({ dataDir: this.#dataDir, clock: this.clock });
    this.#kron = kron;
    kron.queue(queue, limits);
    kron.task("charge", { queue }, ({ payload }) => void this.charged.push(payload));

    await kron.start();
    await this.clock.advance("1m");
    return kron;
  }
}

test("a pause follows its task, ends on time, and doesn't come back with a rollback", async () => {
  const app = new App();
  let kron = await app.deploy("charge");
  await kron.queue("charge").pause({ for: "1h", reason: "prices" });
  await kron.enqueue("charge", 1);

  kron = await app.deploy("billing");
  equal(
    (await kron.queues()).map(({ name, pause }) => [name, pause?.reason]),
    [["billing", "prices"]],
  );
  equal(app.charged, []);
  await app.clock.advance("1h");
  equal(app.charged, [1]);

  await kron.queue("billing").pause();
  kron = await app.deploy("payments");
  is((await kron.queue("payments").resume()).changed, true);
  kron = await app.deploy("billing");
  is((await kron.queue("billing").counts()).isPaused, false);
  await kron.shutdown();
});

test("a tenant's pause follows the task, and holds no other tenant's jobs", async () => {
  const app = new App();
  let kron = await app.deploy("billing");
  await kron.tenant("acme").queue("billing").pause();
  for (const name of ["acme", "zenith"]) await kron.tenant(name).enqueue("charge", name, { after: "1s" });

  kron = await app.deploy("payments");
  equal(app.charged, ["zenith"]);
  await kron.shutdown();
});

test.slow("a start counts toward the rate exactly once, however often its task moves", async () => {
  const app = new App();
  let kron = await app.deploy("billing", { rate: "2/1h" });
  await kron.enqueue("charge", 1);
  await app.clock.advance("1m");

  for (const queue of ["payments", "billing", "payments"]) kron = await app.deploy(queue, { rate: "2/1h" });
  for (const payload of [2, 3]) await kron.enqueue("charge", payload);
  await app.clock.advance("1m");
  kron = await app.deploy("billing", { rate: "2/1h" });
  equal(app.charged, [1, 2]);

  await app.clock.advance("1h");
  equal(app.charged, [1, 2, 3]);
  await kron.shutdown();
});

test("an override follows its task, but doesn't raise the new queue's limits", async () => {
  const app = new App();
  let kron = await app.deploy("billing");
  await kron.queue("billing").update({ concurrency: 8, rate: "1/1h" });

  kron = await app.deploy("payments", { concurrency: 2, rate: "2/1h" });
  equal((await kron.queue("payments").status()).limits, { concurrency: 2, rate: "1/1h" });
  await kron.shutdown();
});

test("a deleted queue is listed until it's empty", async () => {
  const dataDir = freshDirectory();
  const [before, after] = [createKron({ dataDir }), createKron({ dataDir })];
  before.task("emial", { concurrency: 2 }, noop);
  after.task("email", noop);
  await before.start();
  await before.enqueue("emial", null, { after: "1h" });
  await before.shutdown();

  await after.start();
  const names = async () => (await after.queues()).map(({ name }) => name);
  equal(await names(), ["email", "emial"]);
  await after.queue("emial").clear();
  equal(await names(), ["email"]);
  await after.shutdown();
});

test.slow("an old release that takes over gives the new one time to connect before a rejected job dies", async () => {
  const dataDir = freshDirectory();
  const [leader, previous, next] = [createKron({ dataDir }), createKron({ dataDir }), createKron({ dataDir })];
  previous.task("mail", { schema: oneOf("old") }, noop);
  next.task("mail", { schema: oneOf("new") }, noop);
  await leader.start();
  await previous.start().catch(() => previous.start({ attach: true }));
  await leader.queue("mail").pause();
  await leader.enqueue("mail", "new", { id: "receipt" });
  await leader.shutdown();

  const rejected = Promise.race([nextRun(previous, "RUN_SNOOZED"), previous.jobs.finished("receipt")]);
  await previous.queue("mail").resume();
  await rejected;
  await next.start({ attach: true });
  is((await next.jobs.finished("receipt")).state, "completed");
  await next.shutdown();
  await previous.shutdown();
});

test.run();
