/**
 * Loads cron-parser on first use, so that apps without cron expressions don't pay its 30 ms and 8 MB.
 *
 * Parsing is synchronous, which rules out `import()`. This file is CommonJS because bundlers and file tracers follow a plain `require()`,
 * but not `createRequire()`.
 */

type CronParser = typeof import("cron-parser");

declare const require: (name: "cron-parser") => CronParser;
declare const exports: { loadCronParser: () => CronParser };

/** Returns the cron-parser package. */
export declare function loadCronParser(): CronParser;

exports.loadCronParser = () => require("cron-parser");
