/** Event delivery to an attached app. */

import { once } from "node:events";
import { equal } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("events in attached apps");

test.after(removeDirectories);

test("an attached app receives the next leader's events once it has reconnected", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.start();
  const attached = createKron({ dataDir });
  const emitted: string[] = [];
  attached.on("timer", ({ type, timerId }) => void emitted.push(`${type} ${timerId}`));
  await attached.start({ attach: true });
  await first.schedule("before", { every: "1h" }, noop);
  await until(() => emitted.length === 1, "the first event");
  const lost = once(attached, "warning");
  await first.shutdown();
  await lost;
  const next = createKron({ dataDir });
  await next.start();
  await attached.list();
  const names = Array.from({ length: 10 }, (_, i) => `t${i}`);
  for (const name of names) await next.schedule(name, { every: "1h" }, noop);
  await until(() => emitted.length > names.length, "all events");
  equal(
    emitted,
    ["before", ...names].map((name) => `TIMER_CREATED ${name}`),
  );
  await attached.shutdown();
  await next.shutdown();
});

test("adding a listener doesn't lose events that are on their way to other listeners", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  const received: string[] = [];
  attached.on("timer", ({ timerId }) => {
    if (received.push(timerId) === 1) attached.on("missed", () => undefined);
  });
  await attached.start({ attach: true });
  // More events than the stream's window, so some are still in the leader's event buffer.
  const ids = Array.from({ length: 600 }, (_, i) => `t${i}`);
  await Promise.all(ids.map((id) => leader.schedule(id, { every: "1h" }, noop)));
  await until(() => received.length > 0, "the first event");
  await attached.list();
  await leader.schedule("last", { every: "1h" }, noop);
  await until(() => received.includes("last"), "the last event");
  await attached.shutdown();
  await leader.shutdown();
  equal(received, [...ids, "last"]);
});

test.run();
