/**
 * Preload this with `node --import` to simulate a slow disk. It adds `SLOW_SYNC_MS` to every asynchronous `fdatasync`.
 */

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const { fdatasync } = fs;
const delayMs = Number(process.env.SLOW_SYNC_MS);

function slowFdatasync(file: number, done: fs.NoParamCallback): void {
  fdatasync(file, (error) => setTimeout(() => done(error), delayMs));
}

fs.fdatasync = Object.assign(slowFdatasync, { __promisify__: fdatasync.__promisify__ });
syncBuiltinESMExports();
