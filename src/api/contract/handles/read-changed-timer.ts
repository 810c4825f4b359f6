import { KronError, messageOf } from "../../../primitives/errors.ts";

const hint = "Don't repeat the change";

/**
 * Waits for the read of a timer that was just changed. Sessions don't retain the timer with the change's result,
 * because a few large payloads would push out everyone's results.
 *
 * The read's own error would suggest that nothing changed, so this rejects with `KRON_OUTCOME_UNKNOWN` instead, or with
 * `KRON_TIMER_NOT_FOUND` if the timer has since been removed.
 */
export async function readChangedTimer<Row>(read: () => Promise<Row | null>, action: string): Promise<Row> {
  const details = { action };
  let row: Row | null;
  try {
    row = await read();
  } catch (cause) {
    const message = `The change took effect, but the timer couldn't be read afterward: ${messageOf(cause)}`;
    throw new KronError("KRON_OUTCOME_UNKNOWN", message, { cause, hint, details });
  }

  if (row !== null) return row;
  const message = "The change took effect, but the timer has since been removed";
  throw new KronError("KRON_TIMER_NOT_FOUND", message, { hint, details });
}
