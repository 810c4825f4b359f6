/**
 * Finds out whether a callback waits for something that takes real time. A virtual clock waits for such a callback. It must not wait for
 * one that itself waits for virtual time, for its signal or for the test.
 *
 * An async hook follows everything that the callback begins: timeouts, files, child processes, hashes and native addons. A request over an
 * existing connection begins nothing that the hook sees. So a connection counts too if it has sent bytes since the callback began, and has
 * received none after them.
 */

import { AsyncResource, asyncWrapProviders, createHook, executionAsyncResource } from "node:async_hooks";
import { openSockets } from "./open-handles.ts";

/** The members of Node's resources that show their state. */
interface Resource {
  readonly bytesWritten?: number;
  readonly oncomplete?: unknown;
  readonly ondone?: unknown;
  /** The connection below one with TLS. */
  readonly _parent?: Resource;
  readonly _destroyed?: boolean;
  readonly _idleTimeout?: number;
  hasRef?(): boolean;
}

/** The resources of one callback that may be at work, with their types. */
type Begun = Map<Resource, string>;

/** Watches callbacks. */
export class RealWork {
  readonly #timeoutMsMax: number;
  readonly #owners = new WeakMap<object, Begun>();
  /** How many bytes each connection had sent when it last received some. */
  readonly #answered = new WeakMap<Resource, number>();
  #starting: Begun | undefined;
  readonly #hook = createHook({
    init: (_id, type, _triggerId, resource) => {
      const begun = this.#starting ?? this.#owners.get(executionAsyncResource());
      if (begun === undefined) return;
      this.#owners.set(resource, begun);
      if (type !== "PROMISE" && !(resource instanceof AsyncResource)) begun.set(resource, type);
    },
    before: () => {
      const resource: Resource = executionAsyncResource();
      // A request has ended when its callback is called. Timeouts and handles tell their state themselves.
      if (resource.hasRef === undefined) this.#owners.get(resource)?.delete(resource);
      for (const handle of [resource, resource._parent]) {
        if (handle?.bytesWritten !== undefined) this.#answered.set(handle, handle.bytesWritten);
      }
    },
  });

  /** Timeouts of `timeoutMsMax` or more do not count, as they are not meant to end in a test. */
  constructor(timeoutMsMax: number) {
    this.#timeoutMsMax = timeoutMsMax;
  }

  /** Calls `start`. The result tells whether something that it has begun, now or later, waits for real time. */
  watch(start: () => void): () => boolean {
    const begun: Begun = new Map();
    const sentBefore = new Map(connections().map((connection) => [connection, connection.bytesWritten ?? 0]));
    const outer = this.#starting;
    this.#hook.enable();
    this.#starting = begun;
    try {
      start();
    } finally {
      this.#starting = outer;
    }
    const awaitsAnswer = (connection: Resource): boolean =>
      (connection.bytesWritten ?? 0) > Math.max(sentBefore.get(connection) ?? 0, this.#answered.get(connection) ?? 0);
    return () => {
      for (const [resource, type] of begun) {
        if (this.#isAtWork(resource, type)) return true;
        begun.delete(resource);
      }
      return connections().some(awaitsAnswer);
    };
  }

  /** Removes the hook, which slows all promises of the process, until the next `watch`. */
  stop(): void {
    this.#hook.disable();
  }

  #isAtWork(resource: Resource, type: string): boolean {
    if (type === "Timeout" && (resource._idleTimeout ?? 0) >= this.#timeoutMsMax) return false;
    if (["Timeout", "Immediate", "PROCESSWRAP"].includes(type)) {
      return resource._destroyed !== true && resource.hasRef?.() === true;
    }
    const isRequest = type === "FSREQPROMISE" || typeof (resource.oncomplete ?? resource.ondone) === "function";
    // Native addons give their work a type of their own.
    return isRequest || !(type in asyncWrapProviders);
  }
}

/** The handles of the connections that this process has made. */
function connections(): Resource[] {
  return openSockets().flatMap((socket) => {
    const { server, _isStdio, _handle } = socket as { server?: unknown; _isStdio?: boolean; _handle?: Resource | null };
    return server || _isStdio || !_handle ? [] : [_handle];
  });
}
