/**
 * Supports hot reloading, where a dev server re-evaluates a changed module in the same process. The new `Kron` instance
 * replaces the one that the same code started for the same directory. If different code starts a second instance, the
 * directory lock rejects it as usual.
 *
 * A reload looks just like one function that starts two instances, so nothing is replaced if `NODE_ENV` is
 * `production`.
 */

import type { Logger } from "../ports.ts";
import { pathOf } from "../system/file-path.ts";

export interface CallSite {
  /** The file's path, without the query string that reloaders add. */
  readonly file: string;
  readonly position: string;
  /** Differs between versions of a file. Bun and Deno don't provide it. */
  readonly scriptHash: string | undefined;
}

interface Closable {
  readonly state: string;
  shutdown(options: { readonly drain: number }): Promise<void>;
}

/** The instance that's starting, and where its `start()` was called. */
export interface HotReloadContext {
  readonly callSite: CallSite | undefined;
  readonly runtime: Closable;
  readonly logger: Logger;
}

interface StartedInstance {
  readonly callSite: CallSite;
  /** Weak, so that a stopped instance can be garbage collected. */
  readonly runtime: WeakRef<Closable>;
}

/** How long running attempts may delay a reload. */
const reloadDrainMs = 1_000;

/** Keyed by data directory. Stored on `globalThis`, because this module may be re-evaluated too. */
const instances = globalInstances(globalThis as { [name: symbol]: unknown });

/** Returns the location of the current call to `callee`, or undefined if the stack doesn't show it. */
export function findCallSite(callee: (...args: never[]) => unknown): CallSite | undefined {
  // Node's --frozen-intrinsics flag.
  if (Object.isFrozen(Error)) return;

  const { prepareStackTrace } = Error;
  let callSite: CallSite | undefined;
  Error.prepareStackTrace = (_, [site]) => {
    // Some reloaders evaluate a string, and name the file in its source URL.
    const name = site?.getScriptNameOrSourceURL();
    if (site === undefined || !name) return;
    const file = pathOf(name.replace(/\?.*$/, ""));
    const position = `${site.getLineNumber()}:${site.getColumnNumber()}`;
    callSite = { file, position, scriptHash: site.getScriptHash?.() };
  };

  const trace: { stack?: unknown } = {};
  Error.captureStackTrace(trace, callee);
  // V8 formats the stack lazily, on first access.
  void trace.stack;
  Error.prepareStackTrace = prepareStackTrace;
  return callSite;
}

/**
 * Opens `dataDir` for `runtime`, which was started at `callSite`. First shuts down any instance started by an earlier
 * evaluation of the same code.
 */
export async function openWithHotReload<Opened>(
  dataDir: string,
  { callSite, runtime, logger }: HotReloadContext,
  open: () => Promise<Opened>,
): Promise<Opened> {
  const previous = instances.get(dataDir);
  const old = previous?.runtime.deref();
  if (old !== undefined && old !== runtime && isReload(previous?.callSite, callSite)) {
    if (old.state === "running")
      logger.warn(
        { dataDir },
        "The same code started Kron again, as in a hot reload. Shutting down the earlier instance",
      );
    // Interrupted runs restart with the new code.
    await old.shutdown({ drain: reloadDrainMs }).catch(() => undefined);
  }

  const opened = await open();
  if (callSite !== undefined) instances.set(dataDir, { callSite, runtime: new WeakRef(runtime) });
  return opened;
}

function isReload(previous: CallSite | undefined, current: CallSite | undefined): boolean {
  if (process.env.NODE_ENV === "production") return false;
  if (previous === undefined || current === undefined || previous.file !== current.file) return false;
  return previous.scriptHash !== current.scriptHash || previous.position === current.position;
}

function globalInstances(global: { [name: symbol]: unknown }): Map<string, StartedInstance> {
  const key = Symbol.for("kron-scheduler.holders");
  global[key] ??= new Map<string, StartedInstance>();
  return global[key] as Map<string, StartedInstance>;
}
