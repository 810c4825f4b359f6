import type { Kron, KronOptions } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { PostgresServer, postgresMissing } from "../support/postgres-server.ts";
import { make } from "../support/runtimes.ts";
import type { Suite } from "../support/suite.ts";

/** Stores for the tests of one file, in a database server of their own. */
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

  /** The schema of the latest store. */
  get schema(): string {
    return `kron_${this.#count}`;
  }

  /** Creates runtimes over one unused store. */
  make(options: KronOptions = {}, lease = "1h"): () => Kron {
    this.#count += 1;
    // Runs are interrupted, and begin again, if a busy machine loses its lease.
    const store = { url: this.url, schema: this.schema, lease };
    return () => make({ dataDir: undefined, store, ...options });
  }
}
