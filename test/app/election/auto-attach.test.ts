import { equal, is } from "uvu/assert";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite('attach: "auto"');

test("instances that start together share the directory, and the last one left takes over", async () => {
  const dataDir = freshDirectory();
  for (const survivorIndex of [0, 1]) {
    const instances = [createKron({ dataDir }), createKron({ dataDir })];
    await Promise.all(instances.map((kron) => kron.start({ attach: "auto" })));
    await using survivor = instances[survivorIndex];
    await using other = instances[1 - survivorIndex];

    const job = await other?.enqueue("double", 21);
    await other?.shutdown();
    survivor?.task("double", ({ payload }) => 2 * Number(payload));
    equal((await survivor?.jobs.finished(job?.id ?? ""))?.result, 42);
  }
});

test("a producer still never opens the directory", async () => {
  const dataDir = freshDirectory();
  await using worker = createKron({ dataDir });
  await worker.start({ attach: "auto" });
  await using producer = createKron({ dataDir, role: "producer" });
  await producer.start({ attach: "auto" });
  await worker.shutdown();

  await using next = createKron({ dataDir });
  is(await codeOf(next.start()), "none");
});

test("any other value is rejected, and so is a worker that would exit when it's idle", async () => {
  is(await codeOf(createKron().start({ attach: "yes" as "auto" })), "KRON_OPTION_INVALID");
  is(await codeOf(createKron({ keepAlive: false }).start({ attach: "auto" })), "KRON_OPTION_INVALID");
});

test.run();
