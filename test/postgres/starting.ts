/** A process that kills itself during startup, right after acquiring the store: `starting.js <url> <schema>`. */

import { parseStore } from "../../src/config/store-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

const [url, schema] = process.argv.slice(2);
const deps = { clock: systemClock(), random: systemRandom() };
const node = await StoreNode.open(parseStore({ url, schema, lease: "1h" }), deps);
const options = { ...deps, directory: node.directory, disk: nodeDisk, profile: "standard" } as const;
await node.lockJournal({ ...options, durability: { kind: "always" }, report: () => undefined });
process.kill(process.pid, "SIGKILL");
