/** Implements `sync.mark`. See `config/sync.ts` for how marks are used. */

import type { InputOf } from "../../contract/operations.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { Kind } from "../../core/model/record.ts";
import { isLoggedMark } from "../../core/model/record-shape.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { markFields, maxMarkBytes } from "../../core/state/sync-marks.ts";
import { KronError } from "../../primitives/errors.ts";
import type { QueryContext } from "../shared/query-context.ts";

/** Sets or removes marks atomically. Rejects with `KRON_LIMIT_REACHED` if there would be too many. */
export async function setMarks({ engine, call }: QueryContext, { marks }: InputOf<"sync.mark">): Promise<null> {
  if (!marks.every(isLoggedMark)) throw optionError("marks", "Expected each mark to be an array of four strings");
  engine.requireWritable();

  const outcome = await engine.logWriter.submit([Kind.SYNC_MARKED, marks], roughBytes(marks), call?.receipt(null));
  for (const { id } of marks.map(markFields)) engine.declaredTimers.recheck(id);
  if (outcome.kind !== "rejected") return null;
  throw new KronError(outcome.code, `Config files declare too many timers (limit: ${maxMarkBytes} bytes of marks)`, {
    hint: "Give each config a short `name`, or create the timers with `kron import`",
  });
}
