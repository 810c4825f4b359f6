/** Lets a dashboard say that the database is down within seconds, long before a lease or a call would time out. */

import type { StoreSettings } from "../config/store-options.ts";
import { Database } from "./database.ts";
import { isResourceLimitError } from "./error-kinds.ts";

/** Resolves to whether the database responds. One that's out of connections may still be serving Kron's others. */
export function pingDatabase(database: Database): Promise<boolean> {
  return database.query("select 1").then(() => true, isResourceLimitError);
}

/** Like `pingDatabase`, through an app's own pool. */
export function pingFromApp(store: StoreSettings): Promise<boolean> {
  const database = Database.openShared(store);
  return pingDatabase(database).finally(() => database.close());
}
