import { notUpgradedError } from "../../core/model/format.ts";
import { Kind } from "../../core/model/record.ts";
import type { Engine } from "../engine.ts";

/** Upgrades the log if `feature` needs that. Rejects with `KRON_DATA_VERSION` while an older process may read it. */
export async function requireLogFormat(engine: Engine, format: number, feature: string): Promise<void> {
  const { logWriter, phase } = engine;
  if (logWriter.formatToWrite() >= format) return;

  // An engine that makes offline changes has the data to itself, and no term to upgrade it.
  await (phase === "new" ? logWriter.submit([Kind.FORMAT_RAISED, format]) : engine.upgradeFormatTo(format));
  if (logWriter.formatToWrite() < format) throw notUpgradedError(feature, format);
}
