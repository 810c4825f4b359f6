/**
 * Supports hot reloading, where a dev server re-evaluates a changed module in the same process. The new `Kron` instance replaces the one
 * that the same code started for the same directory. If different code starts a second instance, the directory lock rejects it as usual.
 */

import { pathOf } from "../system/file-path.ts";

/** A call site. */
export interface CallSite {
  /** The file's path, without the query string that reloaders add. */
  readonly file: string;
  readonly position: string;
  /** Differs between versions of a file. Bun and Deno don't provide it. */
  readonly scriptHash: string | undefined;
}

interface Closable {
  shutdown(options: { readonly drain: number }): Promise<void>;
}

interface Holder {
  readonly place: CallSite;
  /** Weak, so that a stopped instance can be garbage collected. */
  readonly runtime: WeakRef<Closable>;
}

/** How long running attempts may delay a reload. */
const reloadDrainMs = 1_000;

/** Keyed by data directory. Stored on `globalThis`, because this module may be re-evaluated too. */
const holders = globalHolders(globalThis as { [name: symbol]: unknown });

/** Returns the location of the current call to `callee`, or undefined if the stack doesn't show it. */
export function findCallSite(callee: (...args: never[]) => unknown): CallSite | undefined {
  // Node's --frozen-intrinsics flag.
  if (Object.isFrozen(Error)) return;
  const { prepareStackTrace } = Error;
  let place: CallSite | undefined;
  Error.prepareStackTrace = (_, [site]) => {
    // Some reloaders evaluate a string, and name the file in its source URL.
    const name = site?.getScriptNameOrSourceURL();
    if (site === undefined || !name) return;
    const file = pathOf(name.replace(/\?.*$/, ""));
    const position = `${site.getLineNumber()}:${site.getColumnNumber()}`;
    place = { file, position, scriptHash: site.getScriptHash?.() };
  };
  const holder: { stack?: unknown } = {};
  Error.captureStackTrace(holder, callee);
  // V8 formats the stack lazily, on first access.
  void holder.stack;
  Error.prepareStackTrace = prepareStackTrace;
  return place;
}

/**
 * Opens `dataDir` for `runtime`, which was started at `place`. First shuts down any instance started by an earlier evaluation of the same
 * code.
 */
export async function openWithHotReload<Opened>(
  dataDir: string,
  { place, runtime }: { readonly place: CallSite | undefined; readonly runtime: Closable },
  open: () => Promise<Opened>,
): Promise<Opened> {
  const earlier = holders.get(dataDir);
  if (isReload(earlier?.place, place)) {
    const old = earlier?.runtime.deref();
    // Interrupted runs restart with the new code.
    if (old !== runtime) await old?.shutdown({ drain: reloadDrainMs }).catch(() => undefined);
  }
  const opened = await open();
  if (place !== undefined) holders.set(dataDir, { place, runtime: new WeakRef(runtime) });
  return opened;
}

function isReload(earlier: CallSite | undefined, now: CallSite | undefined): boolean {
  if (earlier === undefined || now === undefined || earlier.file !== now.file) return false;
  return earlier.scriptHash !== now.scriptHash || earlier.position === now.position;
}

function globalHolders(global: { [name: symbol]: unknown }): Map<string, Holder> {
  const key = Symbol.for("kron-scheduler.holders");
  global[key] ??= new Map<string, Holder>();
  return global[key] as Map<string, Holder>;
}
