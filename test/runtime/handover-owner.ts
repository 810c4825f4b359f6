/**
 * Runs the timers of a directory, or is attached, until it is killed: node handover-owner.js DATADIR owner|attach. Its job ends at
 * SIGUSR2.
 */

import { once } from "node:events";
import { Kron } from "../support/shipped.ts";

const [dataDir = "", role = "owner"] = process.argv.slice(2);
const kron = new Kron({ dataDir, snapshot: "file" });
kron.task(role, async () => {
  const signalled = once(process, "SIGUSR2");
  console.log("begun");
  await signalled;
});
await kron.start({ attach: role === "attach" });
await kron.enqueue(role, undefined, { id: role });
console.log("ready");
