import type { Line } from "./ledger.ts";

/**
 * Checks what `Sequencer` recorded: every acknowledged step ran, in order, and every cancel found its job. Calls that
 * overlap a rollback of the database are exempt, since it may have lost them.
 */
export function checkSequences(lines: readonly Line[]): { problems: string[]; stepCount: number } {
  // Only the first start counts, because a fault can repeat a step.
  const startsMs = new Map<string, number>();
  for (const line of lines.toReversed())
    if (line.kind === "step-started") startsMs.set(`${line.group} ${line.step}`, line.atMs);

  const problems: string[] = [];
  const latestByGroup = new Map<string, { readonly name: string; readonly startMs: number }>();
  let stepCount = 0;
  for (const call of listDurableCalls(lines)) {
    if (call.kind === "cancel-missed") {
      problems.push(`A cancel overtook job ${call.id} (${call.route})`);
      continue;
    }

    stepCount += 1;
    const name = `step ${call.step} (${call.route})`;
    const startMs = startsMs.get(`${call.group} ${call.step}`);
    if (startMs === undefined) {
      problems.push(`In group ${call.group}, ${name} never ran`);
      continue;
    }

    const previous = latestByGroup.get(call.group);
    if (previous && startMs < previous.startMs)
      problems.push(`In group ${call.group}, ${name} overtook ${previous.name}`);
    latestByGroup.set(call.group, { name, startMs });
  }
  return { problems, stepCount };
}

function* listDurableCalls(lines: readonly Line[]) {
  let durableFromMs = 0;
  for (const line of lines) {
    if (line.kind === "rollback-start") durableFromMs = Number.POSITIVE_INFINITY;
    if (line.kind === "rollback-end") durableFromMs = line.atMs;
    if ("route" in line && line.calledAtMs >= durableFromMs) yield line;
  }
}
