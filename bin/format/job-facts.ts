/** A job's facts as lines of text, for the CLI and the terminal UI. */

import type { FactValue, JobFact } from "../../src/contract/text/job-facts.ts";
import { describeDelays } from "../../src/core/views/delay-text.ts";
import { formatJson } from "./output.ts";
import { truncateText } from "./printable.ts";
import type { LabeledValue } from "./table.ts";

interface FactFormat {
  readonly formatTime: (atMs: number) => string;
  readonly maxLength: number;
}

export function formatJobFacts(facts: readonly JobFact[], format: FactFormat): LabeledValue[] {
  return facts.map(({ label, value }) => [label.toLowerCase(), formatValue(value, format)]);
}

function formatValue(fact: FactValue, { formatTime, maxLength }: FactFormat): string {
  if (fact.kind === "time") return [formatTime(fact.atMs), fact.event ?? []].flat().join("  ");
  if (fact.kind === "delays") return describeDelays(fact.job, formatTime) ?? "";
  if (fact.kind === "text") return truncateText(fact.text, maxLength);

  const json = truncateText(formatJson(fact.value), maxLength);
  return fact.note === undefined ? json : `${json} (${fact.note})`;
}
