/** Whom a node asks that is to join: any that answers, and what it says when none does. */

import { rejects } from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { equal, is } from "uvu/assert";
import { askFromOutside, clusterAt } from "../../src/cluster/leader-rpc.ts";
import type { Clock } from "../../src/ports.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { freePort } from "../support/free-port.ts";
import { suite } from "../support/suite.ts";
import { silent, TcpNode, testKey } from "./tcp-rig.ts";

const test = suite("asking the leader");
const system = systemClock();
/** Pauses end at once, and a second is long enough for all answers. */
const clock: Clock = { ...system, wakeAfter: (ms, wake, keeps) => system.wakeAfter(ms < 1_000 ? 0 : ms, wake, keeps) };
const context = { clock, random: systemRandom() };
const asking = (join: readonly string[]) => ({ join, key: testKey, tls: undefined, logger: silent });

test("askFromOutside() takes the first node that answers, and clusterAt() too", async () => {
  const node = await TcpNode.start();
  const nobody = `127.0.0.1:${await freePort()}`;
  const settings = asking([nobody, node.log.address]);
  equal((await askFromOutside(settings, context, "end", []))[0], "done");
  is(await clusterAt(settings, context), Buffer.from(node.journal.uuid).toString("hex"));
  is(await clusterAt(asking([nobody]), context), undefined);
  await node.remove();
});

test("askFromOutside() names all addresses if none answers, or another program does", async () => {
  const web = createServer();
  await new Promise<void>((resolve) => web.listen(0, "127.0.0.1", resolve));
  const other = `127.0.0.1:${(web.address() as AddressInfo).port}`;
  const nobody = `127.0.0.1:${await freePort()}`;
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_: object, line: string) => void warnings.push(line) };
  await rejects(askFromOutside({ ...asking([nobody, other]), logger }, context, "join", []), {
    code: "KRON_UNREACHABLE",
    message: new RegExp(`^Cannot reach a cluster node at ${nobody}, ${other}: .*something other than a Kron node`),
    hint: /the --raft address/,
  });
  equal(warnings, ["Waiting for the cluster leader to respond"]);
  web.close();
});

test.run();
