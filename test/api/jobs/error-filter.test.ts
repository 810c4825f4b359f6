import { equal } from "uvu/assert";
import { NonRetriableError } from "../../../src/index.ts";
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

test.run();
