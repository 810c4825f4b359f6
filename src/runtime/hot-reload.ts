/**
 * Hot reload: a development server evaluates a changed module again in the same process. The new runtime then replaces the one that the
 * same code has started for the same directory. For other code, the lock refuses a second runtime.
 */

import { pathOf } from "../system/file-path.ts";

/** The place of a call in the code. */
export interface CodePlace {
  /** A path, without the query that reloaders add. */
  readonly file: string;
  readonly position: string;
  /** Differs between versions of a file. Bun and Deno have none. */
  readonly scriptHash: string | undefined;
}

interface Closable {
  shutdown(options: { readonly drain: number }): Promise<void>;
}

interface Holder {
  readonly place: CodePlace;
  /** Weak, so that a closed runtime does not stay in memory. */
  readonly runtime: WeakRef<Closable>;
}

/** How long running attempts may delay a reload. */
const closeMsMax = 1_000;

/** By data directory. Global, as this module may be evaluated again, too. */
const holders = holdersOf(globalThis as { [name: symbol]: unknown });

/** The place that called `called`; undefined if the stack does not show it. */
export function callingPlace(called: (...args: never[]) => unknown): CodePlace | undefined {
  // With the option --frozen-intrinsics of Node.
  if (Object.isFrozen(Error)) return;
  const { prepareStackTrace } = Error;
  let place: CodePlace | undefined;
  Error.prepareStackTrace = (_, [site]) => {
    // Some reloaders evaluate text, with the file in its source URL.
    const name = site?.getScriptNameOrSourceURL();
    if (site === undefined || !name) return;
    const file = pathOf(name.replace(/\?.*$/, ""));
    const position = `${site.getLineNumber()}:${site.getColumnNumber()}`;
    place = { file, position, scriptHash: site.getScriptHash?.() };
  };
  const holder: { stack?: unknown } = {};
  Error.captureStackTrace(holder, called);
  // The stack is made when it is first read.
  void holder.stack;
  Error.prepareStackTrace = prepareStackTrace;
  return place;
}

/**
 * Opens `dataDir` for `runtime`, which was started at `place`. First closes a runtime that an earlier evaluation of the
 * same code started.
 */
export async function openInPlace<Opened>(
  dataDir: string,
  { place, runtime }: { readonly place: CodePlace | undefined; readonly runtime: Closable },
  open: () => Promise<Opened>,
): Promise<Opened> {
  const earlier = holders.get(dataDir);
  if (isReload(earlier?.place, place)) {
    const old = earlier?.runtime.deref();
    // Interrupted runs start again with the new code.
    if (old !== runtime) await old?.shutdown({ drain: closeMsMax }).catch(() => undefined);
  }
  const opened = await open();
  if (place !== undefined) holders.set(dataDir, { place, runtime: new WeakRef(runtime) });
  return opened;
}

function isReload(earlier: CodePlace | undefined, now: CodePlace | undefined): boolean {
  if (earlier === undefined || now === undefined || earlier.file !== now.file) return false;
  return earlier.scriptHash !== now.scriptHash || earlier.position === now.position;
}

function holdersOf(global: { [name: symbol]: unknown }): Map<string, Holder> {
  const key = Symbol.for("kron-scheduler.holders");
  global[key] ??= new Map<string, Holder>();
  return global[key] as Map<string, Holder>;
}
