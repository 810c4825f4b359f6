import { equal, is, ok } from "uvu/assert";
import type { RuntimeStats } from "../../src/contract/results/results.ts";
import { VirtualClock } from "../../src/testing.ts";
import type { TuiEvent } from "../../src/tui/model/model.ts";
import { Poller } from "../../src/tui/poller.ts";
import type {
  EventInfo,
  EventsQuery,
  Query,
  QueryName,
  QueryResult,
  Source,
  TimersQuery,
} from "../../src/tui/source.ts";
import { suite } from "../support/suite.ts";
import { statsAt } from "./example.ts";

const test = suite("terminal UI poller");

const query: TimersQuery = {
  sort: "id",
  descending: false,
  match: "",
  condition: undefined,
  cursor: undefined,
  before: 0,
  limit: 10,
};

/** A test-controlled data source. */
class FakeSource implements Source {
  readonly requested: string[] = [];
  scanMs = 0;
  /** Releases the response that's being held while `isHeld` is set. */
  release: (() => void) | undefined;
  isHeld = false;
  eventCount = 0;
  /** The number of events consumed so far. */
  read = 0;
  readonly signals: AbortSignal[] = [];
  disconnect: (reason: string) => void = () => undefined;
  isClosed = false;

  async *stats(signal: AbortSignal): AsyncGenerator<RuntimeStats> {
    this.signals.push(signal);
    yield statsAt(1);
    await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
  }

  async *events(_query: EventsQuery, signal: AbortSignal): AsyncGenerator<EventInfo> {
    this.requested.push("events");
    this.signals.push(signal);
    for (; this.read < this.eventCount && !signal.aborted; this.read++) {
      yield { type: "LOG", atMs: 0, timerId: "a", runId: undefined, text: String(this.read) };
    }
  }

  async query<Name extends QueryName>(name: Name, requested: Query<Name>): Promise<QueryResult<Name>> {
    const argument = name === "timers" ? (requested as TimersQuery).match : name === "detail" ? requested : undefined;
    this.requested.push(argument === undefined ? name : `${name} ${argument}`);
    if (requested === "missing") throw new Error("Timer not found");
    if (this.isHeld) {
      await new Promise<void>((resolve) => {
        this.release = resolve;
      });
    }
    return { scanMs: this.scanMs } as never;
  }

  async execute(): Promise<string> {
    return "done";
  }

  onClose(listener: (reason: string) => void): void {
    this.disconnect = listener;
  }

  async close(): Promise<void> {
    this.isClosed = true;
  }
}

/** Creates a poller on a virtual clock and records the events it dispatches. */
function rig(connect: () => Promise<Source> = () => Promise.reject(new Error("connection refused"))) {
  const clock = new VirtualClock();
  const dispatched: TuiEvent[] = [];
  const poller = new Poller({ clock, connect, dispatch: (event) => dispatched.push(event) });
  const source = new FakeSource();
  poller.start(source);
  const count = (kind: TuiEvent["kind"]): number => dispatched.filter((event) => event.kind === kind).length;
  return { clock, dispatched, poller, source, count };
}

test("polls subscribed data once a second, and nothing else", async () => {
  const { clock, poller, source, count } = rig();
  await clock.advance("5s");
  equal(source.requested, []);
  poller.subscribe({ timers: query });
  await clock.advance("4500ms");
  is(count("timers"), 5);
  poller.subscribe({});
  await clock.advance("5s");
  is(count("timers"), 5);
  await poller.stop();
});

test("backs off when a query is expensive", async () => {
  const { clock, poller, source, count } = rig();
  source.scanMs = 200;
  poller.subscribe({ timers: query });
  await clock.advance("12500ms");
  // 200 ms every 4 s is 5% of the scheduler's time.
  is(count("timers"), 4);
  await poller.stop();
});

test("opening a list of jobs doesn't wait for the previous list's cooldown", async () => {
  const clock = new VirtualClock();
  const source = Object.assign(new FakeSource(), { scanMs: 1_000 });
  const poller = new Poller({ clock, connect: () => Promise.resolve(source), dispatch: () => undefined });
  poller.start(source);
  for (const state of ["waiting", "dead"] as const) {
    poller.subscribe({ jobs: { queue: "mail", state, query: "", tenant: undefined, cursor: undefined } });
    await clock.advance("5s");
  }
  equal(source.requested, ["jobs", "jobs"]);
  await poller.stop();
});

test("sends one request at a time, and skips superseded queries", async () => {
  const { clock, poller, source } = rig();
  source.isHeld = true;
  poller.subscribe({ timers: query });
  await clock.advance("1ms");
  for (const match of ["a", "ab", "abc"]) poller.subscribe({ timers: { ...query, match } });
  await clock.advance("500ms");
  equal(source.requested, ["timers "]);
  source.isHeld = false;
  source.release?.();
  await clock.advance("100ms");
  equal(source.requested, ["timers ", "timers abc"]);
  await poller.stop();
});

test("consumes events no faster than the screen can show them", async () => {
  const { clock, poller, source, dispatched } = rig();
  source.eventCount = 1_000_000;
  poller.subscribe({ events: { timerId: undefined, types: undefined } });
  await clock.advance("1s");
  ok(source.read <= 550 && source.read >= 450, `${source.read}`);
  const batches = dispatched.filter((event) => event.kind === "events");
  ok(batches.length <= 10, `${batches.length}`);
  poller.subscribe({});
  await clock.advance("1s");
  ok(source.read <= 600, `${source.read}`);
  await poller.stop();
});

test("reports a lost connection, reconnects, and repeats its queries", async () => {
  const next = new FakeSource();
  let attempts = 0;
  const { clock, poller, source, dispatched, count } = rig(async () => {
    attempts += 1;
    if (attempts < 4) throw new Error("connection refused");
    return next;
  });
  poller.subscribe({ detail: "a", timeline: { horizonMs: 1_000, buckets: 10 } });
  await clock.advance("1ms");
  source.disconnect("connection closed");
  ok(source.signals.every(({ aborted }) => aborted));
  const lost = dispatched.filter((event) => event.kind === "lost");
  equal(lost, [{ kind: "lost", reason: "connection closed" }]);
  await clock.advance("100ms");
  is(attempts, 1);
  await clock.advance("5s");
  is(attempts, 4);
  is(count("connected"), 2);
  ok(next.requested.includes("detail a") && next.requested.includes("timeline"));
  await poller.stop();
  is(next.isClosed, true);
});

test("reports a missing timer without disconnecting", async () => {
  const { clock, poller, dispatched, count } = rig();
  poller.subscribe({ detail: "missing" });
  await clock.advance("1ms");
  const noDetail = dispatched.find((event) => event.kind === "noDetail");
  equal(noDetail, { kind: "noDetail", id: "missing", reason: "Timer not found" });
  is(count("lost"), 0);
  await poller.stop();
});

test("leaves no requests or timers behind when it stops", async () => {
  const { clock, poller, source } = rig();
  poller.subscribe({ timers: query, events: { timerId: undefined, types: undefined } });
  await clock.advance("1ms");
  await poller.stop();
  is(clock.pendingTimeouts, 0);
  equal(
    source.signals.map(({ aborted }) => aborted),
    [true, true],
  );
});

test("shows offline data and the lock holder until it connects, then closes the offline source", async () => {
  const clock = new VirtualClock();
  const [files, live] = [new FakeSource(), new FakeSource()];
  const dispatched: unknown[] = [];
  let attempts = 0;
  const connect = (): Promise<FakeSource> => {
    attempts += 1;
    return attempts < 3 ? Promise.reject(new Error("connection refused")) : Promise.resolve(live);
  };
  const dispatch = (event: TuiEvent): void => {
    if (event.kind === "files") dispatched.push(event.holder);
    if (event.kind === "connected" || event.kind === "lost") dispatched.push(event.kind);
  };
  const poller = new Poller({ clock, connect, holder: () => (attempts === 0 ? undefined : 4711), dispatch });
  poller.start(files, false);
  poller.subscribe({ upcoming: 3 });
  await clock.advance("2s");
  ok(files.requested.includes("upcoming") && live.requested.includes("upcoming"));
  is(files.isClosed, true);
  equal(dispatched, [undefined, 4711, 4711, "connected"]);
  await poller.stop();
});

test.run();
