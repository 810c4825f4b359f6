import { repositoryPath } from "../../scripts/harness/repository-path.ts";

/**
 * The path from which child processes load Kron. Normally this is the published bundle, since loading the hundreds of
 * files in `dist/src` adds 200 ms per process. Only coverage runs need those.
 */
export const libraryPath = repositoryPath(
  process.env.TEST_KRON_PROGRAM === undefined ? "dist/lib/index.js" : "dist/src/index.js",
);

/** Like `libraryPath`, for `kron-scheduler/client`. */
export const clientPath = libraryPath.replace(/index\.js$/, "client.js");
