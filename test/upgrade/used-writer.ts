/**
 * A process that writes a used state, reports what it shows, and then kills itself. It takes the directory that has a
 * build's `index.js`, the build's format, and a JSON list of options.
 */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Kron, KronOptions } from "../../src/index.ts";
import type { Library } from "./frozen-backlog.ts";
import { runPatchedCli } from "./patched-build.ts";
import { defineUsedTasks, type Effect, type Shown, usedOptions, viewUsedState, writeUsedState } from "./used-state.ts";

// A stack trace would put local paths in the checked-in files.
Error.stackTraceLimit = 0;

const [build = "", formatText = "", json = ""] = process.argv.slice(2);
const format = Number(formatText);
const deployment = JSON.parse(json) as [KronOptions, ...KronOptions[]];
const library: Library = await import(pathToFileURL(join(build, "index.js")).href);

const effects: Effect[] = [];
const instances = deployment.map((own) => new library.Kron({ ...usedOptions, ...own }));
for (const kron of instances) defineUsedTasks(kron, { format, isOld: true, effects });
await Promise.all(instances.map((kron) => kron.start()));

const [{ dataDir, store }] = deployment;
const location = dataDir ? ["--data-dir", dataDir] : ["--store", `${store}`];
const operate = (...args: readonly string[]): Promise<string> => runPatchedCli(build, ...args, ...location);
const runTokenCommand = async (...args: readonly string[]): Promise<string | undefined> =>
  dataDir && (await operate("token", ...args));

await runTokenCommand("create", "admin", "--role", "admin");
await writeUsedState(instances[0] as Kron, format, { effects, operate });
await runTokenCommand("create", "shop", "--role", "worker", "--tenant", "shop", "--expires", "2100-01-01T00:00Z");

const { tokens } = JSON.parse((await runTokenCommand("list", "--json")) ?? "{}");
const shown: Shown = { view: await viewUsedState(instances[0] as Kron, format), tokens, effects };
process.send?.(shown, () => process.kill(process.pid, "SIGKILL"));
