/** What a release from before format 3 showed of its data, and the values that its workload used. */

type Fields = Readonly<Record<string, unknown>>;

export interface Shown {
  /** Without tasks, every job has a callback. */
  readonly hasTasks: boolean;
  readonly timers: Readonly<
    Record<string, { readonly status?: Fields | undefined; readonly history: readonly Fields[] }>
  >;
  /** The last idempotency key that each job's or timer's handler saw. */
  readonly keys: Readonly<Record<string, string>>;
  readonly pauses: readonly Fields[];
  readonly queues: readonly Fields[];
}

/** Nothing may come due or expire while the data is checked in. */
export const years = "36500d";
export const farFuture = "2100-01-01T00:00:00Z";

export const richPayload = { text: "ü🙂", big: 2n ** 60n, bytes: Buffer.from([0, 255]), nested: [null, true, -1.5] };
export const largePayload = "Fragile. ".repeat(100);

/** Like `JSON.stringify`, for values that may have bigints and bytes. */
export function toJson(value: unknown): string {
  return JSON.stringify(value, function (this: Fields, name: string, converted: unknown) {
    const original = this[name];
    if (original instanceof Uint8Array) return `bytes ${Buffer.from(original).toString("hex")}`;
    return typeof original === "bigint" ? `${original}n` : converted;
  });
}
