/**
 * A leader or attached app that runs until it's killed: `node handover-leader.js DATADIR leader|attach`. It starts one
 * job, which finishes on SIGUSR2.
 */

import { once } from "node:events";
import { Kron } from "../support/shipped.ts";

const [dataDir = "", role = "leader"] = process.argv.slice(2);
const kron = new Kron({ dataDir, snapshot: "file" });
kron.task(role, async () => {
  const signalled = once(process, "SIGUSR2");
  console.log("started");
  await signalled;
});
await kron.start({ attach: role === "attach" });
await kron.enqueue(role, undefined, { id: role });
console.log("ready");
