import assert from "node:assert/strict";
import { deploy } from "../../support/modes.ts";
import { suite } from "../../support/suite.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("doctor on a cluster node");

test("reports whether the node itself is running, and no crash after a graceful shutdown", async () => {
  const { kron, cliFlags, close } = await deploy("cluster leader");
  const examine = async (): Promise<unknown[]> => {
    const { runtime } = JSON.parse((await kronAsync(["doctor", "--json", ...cliFlags])).stdout);
    return [runtime.state, runtime.crashCount];
  };

  try {
    await kron.enqueue("work");
    assert.deepEqual(await examine(), ["running", 0]);
    await kron.shutdown();
    assert.deepEqual(await examine(), ["stopped", 0]);
  } finally {
    await close();
  }
});

test.run();
