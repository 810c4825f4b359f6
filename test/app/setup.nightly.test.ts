import assert from "node:assert/strict";
import { allocatePeers, createNode, deploy, modes, skipReasonOf, stopAll } from "../support/modes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

for (const mode of modes) {
  const test = suite(`setup in ${mode} mode`);
  test.skipRest(skipReasonOf(mode));

  test("makes ordinary calls before this process runs anything", async () => {
    const ran: unknown[] = [];
    const define = (kron: Kron) => {
      kron.queue("outgoing", { concurrency: 1 });
      kron.task("mail", { queue: "outgoing" }, ({ payload }) => void ran.push(payload));
    };
    const setup = async (kron: Kron) => {
      await kron.enqueue("mail", "cleared");
      await kron.queue("outgoing").clear();
      await kron.enqueue("mail", "kept", { id: "kept" });
    };

    const { kron, close } = await deploy(mode, {}, { define, setup });
    await kron.jobs.finished("kept").finally(close);
    assert.deepEqual(ran, ["kept"]);
  });

  test("a new @reboot timer runs if it was declared before the start", async () => {
    const ran = Promise.withResolvers<void>();
    const define = (kron: Kron) => void kron.schedule("declared", { cron: "@reboot" }, () => ran.resolve());

    const { close } = await deploy(mode, {}, { define, setup: async () => undefined });
    await ran.promise.finally(close);
  });
  test.run();
}

const test = suite("setup on every node of a cluster");

test("the leader runs no command until its own setup is done", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const nodes = Object.keys(peers).map((id) => createNode(id, peers));
  const attempts: unknown[] = [];
  const checked = Promise.withResolvers<void>();
  const setup = async (kron: Kron, id: string) => {
    await kron.schedule(id, { after: 0, command: [process.execPath, "--version"] });
    await kron.timers.pause(id);
    await kron.timers.resume(id);
    if (attempts.push((await kron.jobs.get(id))?.attempts) === nodes.length) checked.resolve();
    await checked.promise;
  };

  await Promise.all(nodes.map((kron, n) => kron.start({ setup: () => setup(kron, `job${n}`) })));
  await nodes[0]?.jobs.finished("job0").finally(() => stopAll(nodes));
  assert.deepEqual(attempts, [0, 0, 0]);
});

test.run();
