#!/usr/bin/env node
/**
 * The `kron` executable. Commands and options are defined in `program.ts` and each `group.ts`. Their handlers live in
 * `commands/` and are loaded on demand.
 */

import { leaveSupervision } from "./connect/leave-supervision.ts";
import { main } from "./main.ts";

leaveSupervision();
await main(process.argv.slice(2));
