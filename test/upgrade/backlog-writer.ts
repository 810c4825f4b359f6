/** A process that writes the frozen backlog and then kills itself. It takes a build's path, and a JSON list of options. */

import { pathToFileURL } from "node:url";
import type { Kron, KronOptions } from "../../src/index.ts";
import { type Library, writeBacklog } from "./frozen-backlog.ts";
import { frozenOptions } from "./frozen-data.ts";

const [libraryPath = "", json = ""] = process.argv.slice(2);
const library: Library = await import(pathToFileURL(libraryPath).href);
const instances = (JSON.parse(json) as KronOptions[]).map((own) => new library.Kron({ ...frozenOptions, ...own }));

await Promise.all(instances.map((kron) => kron.start()));
await writeBacklog(library, instances[0] as Kron);
process.kill(process.pid, "SIGKILL");
