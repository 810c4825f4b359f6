/**
 * A module runs in another thread or process, so the `Kron` that it imports is a copy that's never started. That copy
 * passes its jobs to the instance that's running the attempt.
 */

/** Enqueues jobs from `packRegistration`, and resolves to their `ScheduleResult`s. */
export type PackedEnqueue = (jobs: readonly unknown[]) => Promise<unknown>;

/** A global symbol, because the module may load another copy of this package. */
const key = Symbol.for("kron.moduleEnqueue");

/** Call in a module's thread, before it loads anything. */
export function setModuleEnqueue(enqueue: PackedEnqueue): void {
  Reflect.set(globalThis, key, enqueue);
}

/** Returns undefined outside of a module's thread. */
export function moduleEnqueue(): PackedEnqueue | undefined {
  return Reflect.get(globalThis, key);
}
