import { equal } from "uvu/assert";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { NonRetriableError } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a job's error");
test.after(removeDirectories);

test("a retry leaves its job's old error behind, in every answer", async () => {
  await using kron = createKron({ dataDir: freshDirectory() });
  const charge = kron.task("charge", () => Promise.reject(new NonRetriableError("Card declined")));
  await kron.start();
  await (await charge.enqueue(undefined, { id: "a" })).finished();
  const answers = async () => [
    (await kron.jobs.get("a"))?.error !== undefined,
    (await kron.jobs.count({ error: "declined" })) === 1,
  ];
  equal(await answers(), [true, true]);

  await charge.queue.pause();
  await kron.jobs.retry("a");
  equal(await answers(), [false, false]);
  await kron.jobs.cancel("a");
  equal(await answers(), [false, false]);
});

test("`error:` means a job's latest error, in both Search and Jobs", async () => {
  const clock = new VirtualClock();
  await using kron = createKron({ dataDir: freshDirectory(), clock });
  const charge = kron.task("charge", { retry: { maxAttempts: 3, base: "1h", jitter: false } }, ({ attempt }) => {
    throw new Error(["timeout", "refused", "declined"][attempt - 1]);
  });
  await kron.start();
  await charge.enqueue(undefined, { id: "a" });
  const expectOnly = async (state: "retrying" | "dead", latest: string) => {
    for (const word of ["timeout", "refused", "declined"]) {
      const query = `error:${word}`;
      const { items } = await internalsOf(kron).execute("search", { query }, null);
      const { rows } = await internalsOf(kron).execute("job.table", { state, query }, null);
      equal([word, items.length, rows.length], [word, Number(word === latest), Number(word === latest)]);
    }
  };

  await clock.advance("90m");
  await expectOnly("retrying", "refused");
  await clock.advance("1d");
  await expectOnly("dead", "declined");
});

test.run();
