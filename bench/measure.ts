/**
 * Measures one row, and prints its samples as JSON. `run.ts` starts it as
 * `measure.js <workload> <row> <context as JSON>`.
 */

import { writeSync } from "node:fs";
import type { Workload } from "./workload.ts";

const [name, row = "", context = ""] = process.argv.slice(2);
// Load only this workload, so that the others don't count toward its memory.
const { workload } = (await import(`./workloads/${name}.js`)) as { readonly workload: Workload };
const samples = [await workload.measure(row, JSON.parse(context))].flat();

writeSync(1, `\n${JSON.stringify(samples)}\n`);
process.exit(0);
