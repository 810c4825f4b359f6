/** A call that may have to be sent several times. */
export interface ResendableCall<Result> {
  send(): Promise<Result>;
  /** Called after each failure. Resolves when it's time to send the call again. Throws or rejects to give up. */
  recover(error: unknown): Promise<unknown>;
}

/**
 * Delivers calls in the order they were made, even though they fail in no particular order when a leader is lost. Once
 * a call has to be resent, new ones are held back. When nothing is in flight or recovering anymore, they're all sent
 * together, oldest first.
 */
export class ResendQueue {
  readonly #held: { readonly position: number; readonly send: () => void }[] = [];
  #nextPosition = 0;
  /** The calls that are in flight or recovering. */
  #activeCount = 0;
  #isHolding = false;

  /** Sends the call, synchronously unless calls are being held back. */
  run<Result>(call: ResendableCall<Result>): Promise<Result> {
    const position = this.#nextPosition++;
    return new Promise((resolve, reject) => {
      const onResponse = (result: Result): void => {
        resolve(result);
        this.#onInactive();
      };

      const onError = async (error: unknown): Promise<void> => {
        try {
          const recovered = call.recover(error);
          this.#isHolding = true;
          await recovered;
          this.#held.push({ position, send });
        } catch (finalError) {
          reject(finalError);
        }
        this.#onInactive();
      };

      const send = (): void => {
        this.#activeCount += 1;
        try {
          call.send().then(onResponse, onError);
        } catch (error) {
          void onError(error);
        }
      };

      if (this.#isHolding) this.#held.push({ position, send });
      else send();
    });
  }

  #onInactive(): void {
    this.#activeCount -= 1;
    if (this.#activeCount > 0 || !this.#isHolding) return;

    this.#isHolding = false;
    for (const { send } of this.#held.splice(0).sort((a, b) => a.position - b.position)) send();
  }
}
