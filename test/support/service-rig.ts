/**
 * Calls the IPC service on top of an `EngineRig` without a socket. Arguments and results still go through the codec.
 */

import { createServiceMethods } from "../../src/api/service.ts";
import type { ServedRuntime } from "../../src/api/shared/served-runtime.ts";
import { defaultRetention } from "../../src/core/model/runs/history.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { EventHub } from "../../src/engine/events/event-hub.ts";
import { History } from "../../src/history/history.ts";
import type { IpcCall, IpcMethod, IpcPeer, IpcStream } from "../../src/ipc/methods.ts";
import { packValue, unpackValue } from "../../src/journal/format/codec.ts";
import type { KronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { EngineRig, type RigOptions } from "./engine-rig.ts";

const peer: IpcPeer = { id: 1, pid: undefined, close: () => undefined };

/** A stream consumed by the test, which grants credit and inspects the items. */
export class FakeStream implements IpcStream {
  readonly items: unknown[] = [];
  credit: number;
  end: () => void;
  error: KronError | undefined;
  isClosed = false;
  /** Pushes attempted after the stream closed. These never appear in `items`. */
  latePushCount = 0;
  readonly #controller = new AbortController();
  readonly #listeners: (() => void)[] = [];
  #waiters: (() => void)[] = [];

  constructor(credit: number) {
    this.credit = credit;
    this.end = () => this.#finish();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  push(item: unknown): boolean {
    if (this.isClosed) this.latePushCount += 1;
    if (this.credit === 0 || this.isClosed) return false;
    this.credit -= 1;
    this.items.push(overTheWire(item, true));
    return true;
  }

  onCredit(listener: () => void): void {
    this.#listeners.push(listener);
  }

  ready(): Promise<void> {
    if (this.credit > 0 || this.isClosed) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  fail(error: KronError): void {
    this.error = error;
    this.#finish();
  }

  /** Grants credit for `count` more items. */
  grant(count: number): void {
    this.credit += count;
    for (const resolve of this.#waiters.splice(0)) resolve();
    for (const listener of this.#listeners) listener();
  }

  /** Simulates the client disconnecting. */
  cancel(): void {
    this.#finish();
  }

  #finish(): void {
    this.isClosed = true;
    this.#controller.abort();
    for (const resolve of this.#waiters.splice(0)) resolve();
  }
}

/** An `EngineRig` with the IPC service in front of it. */
export class ServiceRig {
  readonly rig: EngineRig;
  readonly methods: Map<string, IpcMethod>;
  readonly runtime: ServedRuntime;
  readonly #onCheckpoint = new Set<() => void>();

  constructor(options: RigOptions & { readonly dataDir?: string } = {}) {
    const events = new EventHub({ has: () => false, emit: () => undefined });
    const rig = new EngineRig({ ...options, events });
    const retention = { ...defaultRetention, count: 100_000 };
    this.rig = rig;
    this.runtime = {
      dataDir: options.dataDir ?? "/nowhere",
      uuid: "00",
      mode: "embedded",
      startedAtMs: rig.clock.nowMs(),
      events,
      engine: rig.engine,
      commands: rig.commands,
      disk: nodeDisk,
      realClock: systemClock(),
      history: new History({ state: rig.engine.state, retention, clock: rig.clock }),
      snapshots: {
        snapshotIndex: 0,
        compact: async () => {
          for (const listener of this.#onCheckpoint) listener();
        },
        addSubscriber: ({ sendPosition }) => {
          this.#onCheckpoint.add(sendPosition);
          return () => void this.#onCheckpoint.delete(sendPosition);
        },
        acceptMissingRows: async () => undefined,
      },
      eraser: {
        progress: undefined,
        erase: async () => ({ startedAtMs: 0, finishedAtMs: 0, left: [] }),
        eraseIfStale: async () => undefined,
      },
      phase: () => "running",
      drainMs: () => 0,
      shutdown: () => Promise.resolve(),
      apps: () => [],
      taskProcesses: () => [{ pid: 5, tasks: rig.runner.tasks }],
      hosts: () => [],
    };
    this.methods = createServiceMethods(this.runtime);
  }

  /** Calls a method, settles the clock, and returns the response as a client would receive it. */
  async call(
    name: string,
    params: unknown = null,
    signal: AbortSignal = new AbortController().signal,
  ): Promise<unknown> {
    const method = this.methods.get(name);
    if (method?.kind !== "unary") throw new Error(`No unary method named ${name}`);
    const call: IpcCall = { peer, signal };
    const response = await this.rig.settle((async () => method.call(overTheWire(params), call))());
    return overTheWire(response, true);
  }

  /** Opens a stream. */
  open(name: string, params: unknown = null, credit = 1_000): FakeStream {
    const method = this.methods.get(name);
    if (method?.kind !== "stream") throw new Error(`No stream method named ${name}`);
    const stream = new FakeStream(credit);
    Promise.resolve()
      .then(() => method.open(overTheWire(params), stream))
      .catch((error: KronError) => stream.fail(error));
    return stream;
  }

  /** Collects all items of a finite stream. Rejects if the stream fails. */
  async collect(name: string, params: unknown = null): Promise<unknown[]> {
    const stream = this.open(name, params);
    while (!stream.isClosed) await new Promise((resolve) => setImmediate(resolve));
    if (stream.error !== undefined) throw stream.error;
    return stream.items;
  }
}

/**
 * Round-trips `value` through the codec, wrapped in an array like real responses and items. Throws for any value that
 * the receiver would reject.
 */
function overTheWire(value: unknown, allowUndefined = false): unknown {
  const { bytes, start, end } = packValue([value], allowUndefined);
  const [decoded] = unpackValue(
    Buffer.from(bytes.subarray(start, end)),
    0,
    end - start,
    undefined,
    allowUndefined,
  ) as readonly unknown[];
  return decoded;
}
