#!/usr/bin/env node
/**
 * The `kron` executable. Commands and options are defined in `program.ts` and each `group.ts`. Their handlers live in
 * `commands/` and are loaded on demand.
 */

import { main } from "./main.ts";

await main(process.argv.slice(2));
