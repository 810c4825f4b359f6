import { rmSync } from "node:fs";
import { ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import { markBehind, replaceState } from "../../src/cluster/replace-state.ts";
import { readVote } from "../../src/journal/replica/vote-file.ts";
import { assertSteps, traceFiles } from "../support/file-trace.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { context, Node } from "./runtime-node.ts";

const test = suite("replacing a node's state");

test("a node that replaces its state syncs each step before the next", async () => {
  const leader = await Node.create();
  await until(() => leader.isLeading, "the first node is the leader");
  await leader.run("job");

  const directory = freshDirectory();
  const address = `127.0.0.1:${await freePort()}`;
  const settings = { ...leader.settings, listen: address, address, join: [leader.settings.listen] };
  await prepareNode(directory, settings, context);
  const vote = readVote(directory, context.disk);
  ok(vote);

  markBehind(directory, context.disk);
  const steps = await traceFiles(directory, () => replaceState(directory, settings, context, vote.identity));
  await leader.host.close(0);
  rmSync(leader.directory, { recursive: true });

  assertSteps(steps, "sync kron.fetched", "sync history/*", "sync history", "rename kron.needs-snapshot");
  assertSteps(steps, "remove kron.sync", "sync history", "rename kron.snapshot.pages", "sync .", "rename history/*");
  assertSteps(steps, "rename history/*", "sync history", "remove kron.needs-snapshot", "sync .");
});

test.run();
