import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { createKron } from "../support/runtimes.ts";
import type { Suite } from "../support/suite.ts";

/** Starts a database server for a suite, and creates fresh stores on it. */
export class Stores {
  #server: PostgresServer | undefined;
  #pool: Database | undefined;
  #count = 0;

  constructor(test: Suite) {
    if (postgresMissing !== undefined) return;
    test.before(async () => {
      this.#server = await PostgresServer.start("fsync=off");
      this.#pool = Database.open(this.url);
    });
    test.after(async () => {
      await this.#pool?.close();
      await this.#server?.remove();
    });
  }

  get server(): PostgresServer {
    return this.#server as PostgresServer;
  }

  get url(): string {
    return this.server.url;
  }

  get pool(): Database {
    return this.#pool as Database;
  }

  /** The schema of the most recently created store. */
  get schema(): string {
    return `kron_${this.#count}`;
  }

  /** Allocates a new store, and returns a factory for Kron instances that share it. */
  createFactory(options: KronOptions = {}, lease = "1h"): () => Kron {
    this.#count += 1;
    // The default lease is long because losing it on a busy machine would interrupt runs and start them again.
    const store = { url: this.url, schema: this.schema, lease };
    return () => createKron({ dataDir: undefined, store, ...options });
  }
}
