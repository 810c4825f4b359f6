/** Event delivery to an attached app, including events from while it was disconnected. */

import { once } from "node:events";
import { equal } from "uvu/assert";
import type { JournalEvent, Replay } from "../../../src/api/telemetry/event-feeds.ts";
import type { State } from "../../../src/core/state/state.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import type { IpcClient } from "../../../src/ipc/client.ts";
import { AttachedEvents } from "../../../src/runtime/attached/remote-events.ts";
import { until } from "../../support/deadline.ts";
import { freshDirectory, make, removeDirectories, silent } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("events in attached apps");

test.after(removeDirectories);

/** Creates a fake client whose stream yields `items` and then ends. */
function clientOf(...items: readonly object[]): IpcClient {
  async function* stream(): AsyncGenerator<object> {
    yield* items;
  }
  return { stream } as unknown as IpcClient;
}

interface Rig {
  readonly told: string[];
  readonly said: unknown[];
  readonly events: AttachedEvents;
  readonly hub: EventHub;
  /** Connects, receives `items`, and disconnects. */
  connect(...items: readonly object[]): Promise<void>;
}

/** `past` lists the events that are still in the journal, and `heard` the event names that have listeners. */
function rigWith(past: readonly JournalEvent[] | undefined, heard = ["timer"]): Rig {
  const [told, said]: [string[], unknown[]] = [[], []];
  const hub = new EventHub({
    has: (name) => heard.includes(name),
    emit(...[, event]) {
      told.push((event as { timerId: string }).timerId);
    },
  });
  const say = (fields: object): number => said.push(fields);
  const replay: Replay = async ({ firstIndex, lastIndex }, tell) => {
    for (const one of past ?? []) {
      if (one.kind === "dropped" || (one.index >= firstIndex && one.index <= lastIndex)) tell(one);
    }
  };
  const events = new AttachedEvents(hub, { debug: say, info: say, warn: say, error: say }, past && replay);
  const connect = async (...items: readonly object[]): Promise<void> => {
    events.connect(clientOf(...items));
    await new Promise((resolve) => setImmediate(resolve));
    events.disconnect();
  };
  return { told, said, events, hub, connect };
}

function pausedAt(index: number, timerId: string) {
  const event = { type: "TIMER_PAUSED", timerId, atMs: 1 } as const;
  return { kind: "event", name: "timer", type: event.type, event, index } as const;
}

test("replays missed events after a reconnect, once each and in order", async () => {
  const past = [pausedAt(7, "a"), pausedAt(7, "b"), pausedAt(9, "c"), pausedAt(12, "d"), pausedAt(13, "e")];
  const { told, said, connect } = rigWith(past);
  // The connection drops between two events from the same entry.
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  await connect({ kind: "begin", index: 12 }, pausedAt(13, "e"));
  await connect({ kind: "begin", index: 13 });
  equal([told, said], [["a", "b", "c", "d", "e"], [{ events: 3 }]]);
});

test("dropped events count toward the position, so a reconnect doesn't repeat later ones", async () => {
  const { told, connect } = rigWith(["a", "b", "c", "d"].map((id) => pausedAt(7, id)));
  const dropped = { kind: "dropped", count: 2, position: { index: 7, count: 2 } };
  await connect({ kind: "begin", index: 4 }, dropped, pausedAt(7, "c"));
  await connect({ kind: "begin", index: 7 });
  equal(told, ["c", "d"]);
});

test("adding a listener while disconnected doesn't repeat events", async () => {
  const worker = { kind: "event", index: 7, event: { type: "WORKER_LOST", workerId: "w", atMs: 1 } } as const;
  const heard = ["timer"];
  const { told, connect } = rigWith([worker, pausedAt(7, "a"), pausedAt(8, "b")], heard);
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  heard.push("worker");
  await connect({ kind: "begin", index: 8 });
  equal(told, ["a", "b"]);
});

test("after a reconnect, logs how many entries couldn't be replayed", async () => {
  const remote = rigWith(undefined);
  await remote.connect({ kind: "begin", index: 4 });
  await remote.connect({ kind: "begin", index: 4 });
  equal(remote.said, []);
  await remote.connect({ kind: "begin", index: 12 });
  equal(remote.said, [{ entries: 8 }]);
  const late = rigWith([{ kind: "dropped", firstIndex: 5, lastIndex: 10 }, pausedAt(11, "a")]);
  await late.connect({ kind: "begin", index: 4 });
  await late.connect({ kind: "begin", index: 12 });
  equal([late.told, late.said], [["a"], [{ events: 1 }, { entries: 6 }]]);
});

test("reports nothing missed if the app only listens for warnings, which aren't journaled", async () => {
  const { said, events, connect } = rigWith(undefined, ["warning"]);
  await connect({ kind: "begin", index: 4 });
  await connect({ kind: "begin", index: 12 });
  events.onReplay({ appliedIndex: 20 } as State);
  equal(said, []);
});

test("a new leader emits the missed events that its snapshot covers, even if no entries follow", async () => {
  const { told, said, events, connect } = rigWith([pausedAt(7, "a"), pausedAt(9, "b")]);
  const stateAt = (appliedIndex: number): State => ({ appliedIndex }) as State;
  events.onReplay(stateAt(9));
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  events.onReplay(stateAt(9));
  await until(() => told.length === 2, "the second event");
  events.onReplay(stateAt(9));
  equal([told, said], [["a", "b"], [{ events: 1 }]]);
});

test("a new leader doesn't forward the events that it missed to other processes", async () => {
  const { told, events, hub, connect } = rigWith([pausedAt(7, "a"), pausedAt(9, "b")]);
  await connect({ kind: "begin", index: 4 });
  const sent: unknown[] = [];
  events.onReplay({ appliedIndex: 12 } as State);
  hub.subscribe(new Set(["timer"]), (_, event) => void sent.push(event));
  await until(() => told.length === 2, "both events");
  equal(sent, []);
});

test("doesn't repeat events after a failed attempt to become leader", async () => {
  const { told, events, connect } = rigWith([pausedAt(7, "a"), pausedAt(7, "b"), pausedAt(13, "c"), pausedAt(15, "d")]);
  await connect({ kind: "begin", index: 4 });
  events.onReplay({ appliedIndex: 13 } as State);
  events.notePassed(15);
  await until(() => told.length === 3, "the events that the snapshot covers");
  await connect({ kind: "begin", index: 15 });
  equal(told, ["a", "b", "c"]);
});

test("an attached app receives events from a leader that started while it was disconnected", async () => {
  const dataDir = freshDirectory();
  const first = make({ dataDir });
  await first.start();
  const attached = make({ dataDir });
  const told: string[] = [];
  attached.on("timer", ({ type, timerId }) => void told.push(`${type} ${timerId}`));
  await attached.start({ attach: true });
  await first.schedule("before", { every: "1h" }, silent);
  await until(() => told.length === 1, "the first event");
  const lost = once(attached, "warning");
  await first.shutdown();
  await lost;
  const next = make({ dataDir });
  await next.start();
  const names = Array.from({ length: 10 }, (_, i) => `t${i}`);
  for (const name of names) await next.schedule(name, { every: "1h" }, silent);
  await until(() => told.length > names.length, "all events");
  equal(
    told,
    ["before", ...names].map((name) => `TIMER_CREATED ${name}`),
  );
  await attached.shutdown();
  await next.shutdown();
});

test("adding a listener doesn't lose events that are on their way to other listeners", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [make({ dataDir }), make({ dataDir })];
  await leader.start();
  const received: string[] = [];
  attached.on("timer", ({ timerId }) => {
    if (received.push(timerId) === 1) attached.on("missed", () => undefined);
  });
  await attached.start({ attach: true });
  // More events than the stream's window, so some are still in the leader's ring.
  const ids = Array.from({ length: 600 }, (_, i) => `t${i}`);
  await Promise.all(ids.map((id) => leader.schedule(id, { every: "1h" }, silent)));
  await until(() => received.length > 0, "the first event");
  await attached.list();
  await leader.schedule("last", { every: "1h" }, silent);
  await until(() => received.includes("last"), "the last event");
  await attached.shutdown();
  await leader.shutdown();
  equal(received, [...ids, "last"]);
});

test.run();
