import { AsyncResource, asyncWrapProviders, createHook, executionAsyncResource } from "node:async_hooks";
import { Socket } from "node:net";
import { isBun } from "../system/process/bun.ts";

/** The properties of Node's async resources that reveal their state. */
interface Resource {
  readonly bytesWritten?: number;
  readonly oncomplete?: unknown;
  readonly ondone?: unknown;
  /** For a TLS handle, the underlying TCP handle. */
  readonly _parent?: Resource;
  readonly _destroyed?: boolean;
  readonly _idleTimeout?: number;
  hasRef?(): boolean;
}

/** The resources that one handler has created and that may still be active, with their types. */
type ResourceTypes = Map<Resource, string>;

/**
 * Detects whether a handler is waiting on something that takes real time. The virtual clock should wait for such a
 * handler, but not for one that's waiting on virtual time, its abort signal, or the test.
 *
 * An async hook tracks everything the handler starts: timeouts, file operations, child processes, hashing, and native
 * addons. A request over an existing connection creates nothing that the hook can see, so a connection also counts if
 * it has sent bytes since the handler started and hasn't received any since.
 */
export class RealWorkTracker {
  readonly #maxTimeoutMs: number;
  readonly #owners = new WeakMap<object, ResourceTypes>();
  /** Each connection's `bytesWritten` as of the last time it received data. */
  readonly #bytesWrittenAtLastRead = new WeakMap<Resource, number>();
  #starting: ResourceTypes | undefined;
  readonly #hook = createHook({
    init: (_id, type, _triggerId, resource) => {
      const resources = this.#starting ?? this.#owners.get(executionAsyncResource());
      if (resources === undefined) return;
      this.#owners.set(resource, resources);
      if (type !== "PROMISE" && !(resource instanceof AsyncResource)) resources.set(resource, type);
    },
    before: () => {
      const resource: Resource = executionAsyncResource();
      // A request is complete once its callback is called. Timeouts and handles expose their own state.
      if (resource.hasRef === undefined) this.#owners.get(resource)?.delete(resource);
      for (const handle of [resource, resource._parent]) {
        if (handle?.bytesWritten !== undefined) this.#bytesWrittenAtLastRead.set(handle, handle.bytesWritten);
      }
    },
  });

  /** Timeouts of `maxTimeoutMs` or longer are ignored, since they aren't meant to fire during a test. */
  constructor(maxTimeoutMs: number) {
    this.#maxTimeoutMs = maxTimeoutMs;
  }

  /**
   * Calls `start`, and returns a function that reports whether anything it started, directly or indirectly, is waiting
   * on real time.
   */
  watch(start: () => void): () => boolean {
    // Bun's async hooks don't report I/O, so any handler that hasn't finished may be waiting on it.
    if (isBun) {
      start();
      return () => true;
    }

    const resources: ResourceTypes = new Map();
    const sentBefore = new Map(connections().map((connection) => [connection, connection.bytesWritten ?? 0]));

    const outer = this.#starting;
    this.#hook.enable();
    this.#starting = resources;
    try {
      start();
    } finally {
      this.#starting = outer;
    }

    const isAwaitingResponse = (connection: Resource): boolean =>
      (connection.bytesWritten ?? 0) >
      Math.max(sentBefore.get(connection) ?? 0, this.#bytesWrittenAtLastRead.get(connection) ?? 0);
    return () => {
      for (const [resource, type] of resources) {
        if (this.#isActive(resource, type)) return true;
        resources.delete(resource);
      }
      return connections().some(isAwaitingResponse);
    };
  }

  /** Disables the hook until the next `watch`, because it slows down every promise in the process. */
  stop(): void {
    this.#hook.disable();
  }

  #isActive(resource: Resource, type: string): boolean {
    if (type === "Timeout" && (resource._idleTimeout ?? 0) >= this.#maxTimeoutMs) return false;
    if (["Timeout", "Immediate", "PROCESSWRAP"].includes(type)) {
      return resource._destroyed !== true && resource.hasRef?.() === true;
    }

    const isRequest = type === "FSREQPROMISE" || typeof (resource.oncomplete ?? resource.ondone) === "function";
    // Native addons use their own resource types.
    return isRequest || !(type in asyncWrapProviders);
  }
}

/**
 * Returns the handles of this process's outgoing connections. There's no public way to list them: the
 * `net.client.socket` channel would miss a pool that connected before this module loaded.
 */
function connections(): Resource[] {
  const handles = (process as { _getActiveHandles?(): readonly unknown[] })._getActiveHandles?.() ?? [];
  return handles.flatMap((socket) => {
    if (!(socket instanceof Socket) || socket.destroyed) return [];
    const { server, _isStdio, _handle } = socket as { server?: unknown; _isStdio?: boolean; _handle?: Resource | null };
    return server || _isStdio || !_handle ? [] : [_handle];
  });
}
