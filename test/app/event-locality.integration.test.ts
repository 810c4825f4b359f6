/** Which process an event names as the one that ran its job, and as the one to act on it. */

import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { deploy, skipReasonOf } from "../support/modes.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { startSharing } from "../support/share-directory.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("isLocal and isPrimary");

/** Gives each instance a task that always fails, and returns what they hear about dead jobs. */
function listen(instances: Readonly<Record<string, Kron>>) {
  const heard: { jobId: string; name: string; isLocal: boolean | undefined; isPrimary: boolean | undefined }[] = [];
  for (const [name, kron] of Object.entries(instances)) {
    kron.on("job:dead", ({ jobId, isLocal, isPrimary }) => heard.push({ jobId, name, isLocal, isPrimary }));
    kron.task(name, { retry: false }, () => Promise.reject(new Error("Down")));
  }
  return heard;
}

async function checkPair(first: Kron, second: Kron): Promise<void> {
  const heard = listen({ first, second });
  const where = (id: string, flag: "isLocal" | "isPrimary"): string[] =>
    heard.flatMap((event) => (event.jobId === id && event[flag] ? event.name : []));

  // A round trip, after which the leader has both subscriptions.
  const roundTrip = () => Promise.all([first.queues(), second.queues()]).then(Boolean, () => false);
  await until(roundTrip, "both instances have a leader");
  await first.enqueueMany([
    { id: "a", task: "first" },
    { id: "b", task: "second" },
    { id: "dependent", task: "second", dependsOn: ["a"] },
  ]);
  await until(() => heard.length === 6, "both instances have heard of every job");

  equal([where("a", "isLocal"), where("b", "isLocal"), where("dependent", "isLocal")], [["first"], ["second"], []]);
  equal([where("a", "isPrimary"), where("b", "isPrimary")], [["first"], ["second"]]);
  is(where("dependent", "isPrimary").length, 1);
}

for (const mode of ["embedded", "supervised", "server", "postgres leader"] as const) {
  const reason = skipReasonOf(mode);
  if (reason !== undefined) {
    test.skip(mode, reason);
    continue;
  }

  test(`${mode}: each event has one primary process, which ran the job if any did`, async () => {
    const { kron, storage, close } = await deploy(mode);
    const other = new Kron({ ...storage, logger: quiet });
    try {
      await other.start({ attach: storage.store === undefined });
      await checkPair(kron, other);
    } finally {
      await other.shutdown();
      await close();
    }
  });
}

test("that still holds after a takeover", async () => {
  using apps = new NamedApps();
  const dataDir = freshDirectory();
  const leader = await apps.start("leader", { dataDir });
  await using first = new Kron({ dataDir, logger: quiet });
  await using second = new Kron({ dataDir, logger: quiet });
  await Promise.all([startSharing(first), second.start({ attach: true })]);
  await stopProcess(leader, "SIGTERM");
  await checkPair(first, second);
});

test("a cluster's follower knows that it ran a job", async () => {
  const { kron, close } = await deploy("cluster follower");
  try {
    const heard = listen({ mail: kron });
    await kron.enqueue("mail", null, { id: "a" });
    await until(() => heard.length > 0, "the job is dead");
    equal(heard, [{ jobId: "a", name: "mail", isLocal: true, isPrimary: true }]);
  } finally {
    await close();
  }
});

test.run();
