/** Import this first. It makes servers run the unbundled build, so that `log-load.ts` can patch their classes. */

process.env.TEST_KRON_PROGRAM ??= "dist/bin/kron.js";
