/** Stands in for real work that takes `ms` milliseconds. */
export type Work = (ms: number, signal: AbortSignal) => Promise<unknown>;
