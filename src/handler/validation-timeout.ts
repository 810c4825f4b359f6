import { KronError } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";

const validationTimeoutMs = 30_000;

/** Rejects with `KRON_PAYLOAD_INVALID` if an async schema hangs, because later calls may be waiting behind its call. */
export function withValidationTimeout(validation: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const cancel = systemClock().wakeAfter(validationTimeoutMs, () => {
      const message = `The task's schema didn't finish validating within ${validationTimeoutMs} ms`;
      const hint = "Move slow checks into the handler, and don't make changes through Kron from a schema";
      reject(new KronError("KRON_PAYLOAD_INVALID", message, { hint }));
    });
    void validation.then(resolve, reject).then(cancel);
  });
}
