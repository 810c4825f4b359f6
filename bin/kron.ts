#!/usr/bin/env node
/**
 * The `kron` command. `program.ts` and each `group.ts` define commands and options. Their functions are in `commands/`, and are loaded when they
 * are called.
 */

import { main } from "./main.ts";

await main(process.argv.slice(2));
