/**
 * Loads the cron packages on first use, so that apps without cron expressions don't pay for them. cron-parser takes
 * 30 ms and 8 MB.
 *
 * Their callers are synchronous, which rules out `import()`. This file is CommonJS because bundlers and file tracers
 * follow a plain `require()`, but not `createRequire()`.
 */

type CronParser = typeof import("cron-parser");
type Cronstrue = typeof import("cronstrue");

declare const require: { (name: "cron-parser"): CronParser; (name: "cronstrue"): Cronstrue };
declare const exports: { loadCronParser: () => CronParser; loadCronstrue: () => Cronstrue };

/** Returns the cron-parser package. */
export declare function loadCronParser(): CronParser;

/** Returns the cronstrue package. */
export declare function loadCronstrue(): Cronstrue;

exports.loadCronParser = () => require("cron-parser");
exports.loadCronstrue = () => require("cronstrue");
