import { KronError } from "../primitives/errors.ts";

/** The error for a call made after shutdown. */
export function stoppedError(): KronError {
  return new KronError("KRON_STOPPED", "Kron has been shut down", {
    hint: "Create a new instance with new Kron()",
  });
}

/** The error for a shutdown that had to abandon `runs`. */
export function shutdownTimeoutError(runs: readonly string[]): KronError {
  const names = runs.slice(0, 5).join(", ") + (runs.length > 5 ? ` and ${runs.length - 5} more` : "");
  return new KronError("KRON_SHUTDOWN_TIMEOUT", `Shutdown timed out and abandoned ${names}`, {
    hint: "Pass context.signal to whatever the handler is waiting on, or increase drain",
    details: { runs },
  });
}
