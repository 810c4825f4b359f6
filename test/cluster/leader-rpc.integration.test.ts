/** Requests to the leader from a node that isn't a member yet. */

import { rejects } from "node:assert/strict";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { equal, is } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { callLeaderAsNonMember, discoverClusterId } from "../../src/cluster/leader-rpc.ts";
import type { Clock } from "../../src/ports.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { silent, TcpNode, testKey } from "./tcp-rig.ts";

const test = suite("leader RPC");
const system = systemClock();
/** Skips retry delays, which are under a second, but leaves timeouts alone. */
const clock: Clock = {
  ...system,
  wakeAfter: (ms, wake, keepAlive) => system.wakeAfter(ms < 1_000 ? 0 : ms, wake, keepAlive),
};
const context = { clock, random: systemRandom() };
const settingsFor = (join: readonly string[]) => ({ join, key: testKey, logger: silent });

test("uses the first node that responds", async () => {
  const node = await TcpNode.start();
  const unreachable = `127.0.0.1:${await freePort()}`;
  const settings = settingsFor([unreachable, node.log.address]);
  equal((await callLeaderAsNonMember(settings, context, "lastIndex", []))[0], "done");
  is(await discoverClusterId(settings, context), Buffer.from(node.journal.uuid).toString("hex"));
  is(await discoverClusterId(settingsFor([unreachable]), context), undefined);
  await node.remove();
});

test("tries the other addresses when a proxy in front of a dead node closes the connection", async () => {
  const node = await TcpNode.start();
  const proxy = createTcpServer((socket) => socket.once("data", () => socket.end()));
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  const proxyAddress = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  try {
    const [status] = await callLeaderAsNonMember(
      settingsFor([proxyAddress, node.log.address]),
      context,
      "lastIndex",
      [],
    );
    equal(status, "done");
    await rejects(callLeaderAsNonMember(settingsFor([proxyAddress]), context, "lastIndex", []), {
      code: "KRON_UNREACHABLE",
    });
  } finally {
    proxy.close();
    await node.remove();
  }
});

test("lists every address in the error when no Kron node responds", async () => {
  const web = createServer();
  await new Promise<void>((resolve) => web.listen(0, "127.0.0.1", resolve));
  const webAddress = `127.0.0.1:${(web.address() as AddressInfo).port}`;
  const unreachable = `127.0.0.1:${await freePort()}`;
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_: object, line: string) => void warnings.push(line) };
  await rejects(callLeaderAsNonMember({ ...settingsFor([unreachable, webAddress]), logger }, context, "join", []), {
    code: "KRON_UNREACHABLE",
    message: new RegExp(
      `^Cannot reach a cluster node at ${unreachable}, ${webAddress}: something other than a Kron node`,
    ),
    hint: /Raft address/,
  });
  equal(warnings, ["Waiting for the cluster leader to respond"]);
  web.close();
});

test.run();
