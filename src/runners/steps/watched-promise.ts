/** A promise that reports when it, or one that's chained to it, is awaited. `await` only calls the `then` of a subclass. */
export class WatchedPromise<Value> extends Promise<Value> {
  /** Called in the async context of the code that's waiting. */
  onAwait: (() => void) | undefined;

  // biome-ignore lint/suspicious/noThenProperty: It's a promise.
  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.onAwait?.();
    return Object.assign(super.then(onFulfilled, onRejected), { onAwait: this.onAwait });
  }
}
