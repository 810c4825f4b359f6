import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { ok } from "uvu/assert";
import { PostgresServer, postgresMissing, unprivilegedUser } from "../../scripts/harness/postgres-server.ts";
import { Database } from "../../src/postgres/database.ts";
import { emptyDisk, fillDisk, mountDisk } from "../support/small-disk.ts";
import { suite } from "../support/suite.ts";
import { checkLoad } from "./load.ts";

const test = suite("postgres with a full disk", 150_000);
const disk = mountDisk(32);

if (postgresMissing !== undefined || disk === undefined) {
  test.skip("a full disk", postgresMissing ?? "mounting a small disk requires root");
} else {
  test("rejects jobs while the database's disk is full, loses none, and recovers automatically", async () => {
    const server = await PostgresServer.start();
    const directory = join(disk, "tables");
    mkdirSync(directory);
    unprivilegedUser(directory);
    const database = Database.open(server.url);
    await database.query(`create tablespace small location '${directory}'`);
    await database.query("alter database postgres set default_tablespace = small");
    await database.close();
    const errorCodes = await checkLoad(server.url, async (rejected) => {
      fillDisk(disk);
      await rejected;
      emptyDisk(disk);
    });
    ok(errorCodes.has("KRON_DISK_FULL"));
    await server.remove();
  });
}

test.run();
