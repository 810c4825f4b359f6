import { mkdirSync } from "node:fs";
import { equal, is, not } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { stopAll } from "../../support/modes.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { findInFiles, findInTables } from "./markers.ts";

const test = suite("erasure with a standby", 120_000);
const marker = "zq7gone";

test("a standby's directory is erased too, and it can still take over", async () => {
  if (postgresMissing !== undefined) return test.skipRest(postgresMissing);

  const server = await PostgresServer.start("fsync=off");
  const nodeDirectories = freshDirectory();
  mkdirSync(nodeDirectories);
  process.env.TMPDIR = nodeDirectories;

  let loadCount = 0;
  const info = (_: object, message: string): void => {
    if (message.includes("is the standby")) loadCount += 1;
  };
  const leader = new Kron({ store: server.url, logger: quiet });
  const standby = new Kron({ store: server.url, logger: { ...quiet, info } });
  standby.task("echo", () => undefined);
  try {
    await leader.start();
    await leader.enqueue("echo", marker, { id: "gone", after: "1d" });
    // Only a large state gets a standby.
    for (let n = 0; n < 36; n++) await leader.enqueue("echo", "y".repeat(500_000), { id: `${n}`, after: "1d" });
    await leader.checkpoint();

    await standby.start();
    await until(() => loadCount > 0, "the standby has loaded the state");
    not.equal(findInFiles(nodeDirectories, marker), []);

    await leader.jobs.remove("gone");
    await leader.checkpoint();
    equal(await findInTables(server.url, marker), []);
    await until(() => loadCount > 1, "the standby has loaded it again");
    equal(findInFiles(nodeDirectories, marker), []);

    await leader.shutdown();
    is(await standby.jobs.count({ task: "echo" }), 36);
  } finally {
    await stopAll([standby, leader]);
    await server.remove();
  }
});

test.run();
