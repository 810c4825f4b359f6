/** Event delivery to an attached app, including events from while it was disconnected. */

import { once } from "node:events";
import { equal } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import type { JournalEvent, Replay } from "../../../src/api/telemetry/event-feeds.ts";
import type { State } from "../../../src/core/state/state.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import type { IpcClient } from "../../../src/ipc/client.ts";
import { RemoteEvents } from "../../../src/runtime/attached/remote-events.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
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
  readonly emitted: string[];
  readonly logged: unknown[];
  readonly events: RemoteEvents;
  readonly hub: EventHub;
  /** Connects, receives `items`, and disconnects. */
  connect(...items: readonly object[]): Promise<void>;
}

/** `past` lists the events that are still in the journal, and `listenedTo` the event names that have listeners. */
function createRig(past: readonly JournalEvent[] | undefined, listenedTo = ["timer"]): Rig {
  const [emitted, logged]: [string[], unknown[]] = [[], []];
  const hub = new EventHub({
    has: (name) => listenedTo.includes(name),
    emit(...[, event]) {
      emitted.push((event as { timerId: string }).timerId);
    },
  });
  const log = (fields: object): number => logged.push(fields);
  const replay: Replay = async ({ types, firstIndex, lastIndex }, emit) => {
    for (const event of past ?? []) {
      if (event.kind === "event" && types?.includes(event.event.type) === false) continue;
      if (event.kind === "dropped" || (event.index >= firstIndex && event.index <= lastIndex)) emit(event);
    }
  };
  const events = new RemoteEvents(hub, { debug: log, info: log, warn: log, error: log }, past && replay);
  const connect = async (...items: readonly object[]): Promise<void> => {
    events.connect(clientOf(...items));
    await new Promise((resolve) => setImmediate(resolve));
    events.disconnect();
  };
  return { emitted, logged, events, hub, connect };
}

function pausedAt(index: number, timerId: string) {
  const event = { type: "TIMER_PAUSED", timerId, atMs: 1 } as const;
  return { kind: "event", name: "timer", type: event.type, event, index } as const;
}

test("replays missed events after a reconnect, once each and in order", async () => {
  const past = [pausedAt(7, "a"), pausedAt(7, "b"), pausedAt(9, "c"), pausedAt(12, "d"), pausedAt(13, "e")];
  const { emitted, logged, connect } = createRig(past);
  // The connection drops between two events from the same entry.
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  await connect({ kind: "begin", index: 12 }, pausedAt(13, "e"));
  await connect({ kind: "begin", index: 13 });
  equal([emitted, logged], [["a", "b", "c", "d", "e"], [{ events: 3 }]]);
});

test("dropped events count toward the position, so a reconnect doesn't repeat later ones", async () => {
  const { emitted, connect } = createRig(["a", "b", "c", "d"].map((id) => pausedAt(7, id)));
  const dropped = { kind: "dropped", count: 2, position: { index: 7, count: 2 } };
  await connect({ kind: "begin", index: 4 }, dropped, pausedAt(7, "c"));
  await connect({ kind: "begin", index: 7 });
  equal(emitted, ["c", "d"]);
});

test("adding a listener while disconnected doesn't repeat or lose events", async () => {
  const worker = { kind: "event", index: 7, event: { type: "WORKER_LOST", workerId: "w", atMs: 1 } } as const;
  const listenedTo = ["timer"];
  const { emitted, connect } = createRig([worker, pausedAt(7, "a"), pausedAt(7, "b"), pausedAt(8, "c")], listenedTo);
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  listenedTo.push("worker");
  await connect({ kind: "begin", index: 8 });
  equal(emitted, ["a", "b", "c"]);
});

test("removing a listener while disconnected doesn't lose the rest of an entry", async () => {
  const worker = {
    kind: "event",
    name: "worker",
    index: 7,
    event: { type: "WORKER_LOST", workerId: "w", atMs: 1 },
  } as const;
  const listenedTo = ["timer", "worker"];
  const { emitted, connect } = createRig([worker, pausedAt(7, "a"), worker, pausedAt(7, "b")], listenedTo);
  await connect({ kind: "begin", index: 4 }, worker, pausedAt(7, "a"));
  listenedTo.pop();
  await connect({ kind: "begin", index: 7 });
  equal(emitted, [undefined, "a", "b"]);
});

test("a new listener gets no past events if the last one was removed while disconnected", async () => {
  const listenedTo = ["timer"];
  const { emitted, events, connect } = createRig([pausedAt(7, "past")], listenedTo);
  await connect({ kind: "begin", index: 4 });
  listenedTo.pop();
  events.update();
  events.connect(clientOf({ kind: "begin", index: 12 }, pausedAt(13, "live")));
  listenedTo.push("timer");
  events.update();
  await until(() => emitted.includes("live"), "the live event");
  equal(emitted, ["live"]);
});

test("after a reconnect, logs how many entries couldn't be replayed", async () => {
  const remote = createRig(undefined);
  await remote.connect({ kind: "begin", index: 4 });
  await remote.connect({ kind: "begin", index: 4 });
  equal(remote.logged, []);
  await remote.connect({ kind: "begin", index: 12 });
  equal(remote.logged, [{ entries: 8 }]);
  const late = createRig([{ kind: "dropped", firstIndex: 5, lastIndex: 10 }, pausedAt(11, "a")]);
  await late.connect({ kind: "begin", index: 4 });
  await late.connect({ kind: "begin", index: 12 });
  equal([late.emitted, late.logged], [["a"], [{ events: 1 }, { entries: 6 }]]);
});

test("reports nothing missed if the app only listens for warnings, which aren't journaled", async () => {
  const { logged, events, connect } = createRig(undefined, ["warning"]);
  await connect({ kind: "begin", index: 4 });
  await connect({ kind: "begin", index: 12 });
  events.onReplay({ appliedIndex: 20 } as State);
  equal(logged, []);
});

test("a new leader emits the missed events that its snapshot covers, even if no entries follow", async () => {
  const { emitted, logged, events, connect } = createRig([pausedAt(7, "a"), pausedAt(9, "b")]);
  const stateAt = (appliedIndex: number): State => ({ appliedIndex }) as State;
  events.onReplay(stateAt(9));
  await connect({ kind: "begin", index: 4 }, pausedAt(7, "a"));
  events.onReplay(stateAt(9));
  await until(() => emitted.length === 2, "the second event");
  events.onReplay(stateAt(9));
  equal([emitted, logged], [["a", "b"], [{ events: 1 }]]);
});

test("a new leader doesn't forward the events that it missed to other processes", async () => {
  const { emitted, events, hub, connect } = createRig([pausedAt(7, "a"), pausedAt(9, "b")]);
  await connect({ kind: "begin", index: 4 });
  const sent: unknown[] = [];
  events.onReplay({ appliedIndex: 12 } as State);
  hub.subscribe(new Set(["timer"]), (_, event) => void sent.push(event));
  await until(() => emitted.length === 2, "both events");
  equal(sent, []);
});

test("doesn't repeat events after a failed attempt to become leader", async () => {
  const { emitted, events, connect } = createRig([
    pausedAt(7, "a"),
    pausedAt(7, "b"),
    pausedAt(13, "c"),
    pausedAt(15, "d"),
  ]);
  await connect({ kind: "begin", index: 4 });
  events.onReplay({ appliedIndex: 13 } as State);
  await until(() => emitted.length === 3, "the events that the snapshot covers");
  await connect({ kind: "begin", index: 15 });
  await until(() => emitted.length > 3, "the later events");
  equal(emitted, ["a", "b", "c", "d"]);
});

test("an attached app receives events from a leader that started while it was disconnected", async () => {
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
