/**
 * Use these instead of `AbortSignal.any` when a source signal may outlive the call. They're twice as fast, and release a
 * link when the call ends, rather than at some later garbage collection.
 */

type Sources = readonly (AbortSignal | undefined)[];

/** A source's links share one listener, because Node warns when a signal has more than ten. */
const linksBySource = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/**
 * Returns a signal that aborts with the reason of the first source to abort. Unless one does, the caller must call
 * `unlink`.
 */
export function linkSignals(sources: Sources): { readonly signal: AbortSignal; readonly unlink: () => void } {
  const signals = sources.filter((source) => source !== undefined);
  const aborted = signals.find((source) => source.aborted);
  if (aborted !== undefined) return { signal: AbortSignal.abort(aborted.reason), unlink: () => undefined };

  const controller = new AbortController();
  const abort = (reason: unknown): void => {
    unlink();
    controller.abort(reason);
  };
  const unlink = (): void => {
    for (const source of signals) {
      const links = linksBySource.get(source);
      if (links?.delete(abort) && links.size === 0) source.removeEventListener("abort", abortLinks);
    }
  };

  for (const source of signals) {
    const links = linksBySource.get(source) ?? new Set();
    if (links.size === 0) source.addEventListener("abort", abortLinks);
    linksBySource.set(source, links.add(abort));
  }
  return { signal: controller.signal, unlink };
}

/** Calls `work` with a signal that follows `sources` until `work` settles. */
export async function withLinkedSignal<Result>(
  sources: Sources,
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const { signal, unlink } = linkSignals(sources);
  try {
    return await work(signal);
  } finally {
    unlink();
  }
}

function abortLinks(this: AbortSignal): void {
  for (const abort of linksBySource.get(this) ?? []) abort(this.reason);
}
