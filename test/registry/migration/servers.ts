import { Services } from "../../../bench/peers/services.ts";
import { findProgram, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import type { Suite } from "../../support/suite.ts";

export interface Servers {
  readonly postgresUrl: string;
  readonly redisPort: number;
}

/** Runs Redis and PostgreSQL for a suite, and empties them before each test. Read the result inside a test. */
export function useServers(test: Suite): Servers {
  const servers = { postgresUrl: "", redisPort: 0 };
  let services: Services | undefined;

  test.skipRest(findProgram("redis-server") === undefined ? "redis-server is not installed" : postgresMissing);
  test.beforeEach(async () => {
    services ??= await Services.start(scratchDirectory());
    Object.assign(servers, await services.reset());
  });
  test.after(() => services?.stop());
  return servers;
}
