/**
 * test/golden/formats/older-replays.jsonl has short logs, with the digest that each format's own release had after each
 * entry. They were chosen from those releases' tests so that dropping a rule, or applying it for one more format, changes
 * a digest. Never regenerate them. The other tests are for the rules that those logs don't reach.
 */

import { readFileSync } from "node:fs";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { apply } from "../../../src/core/apply/apply.ts";
import { inCode } from "../../../src/core/apply/items/define-item.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { checkEntry } from "../../../src/core/model/record-shape.ts";
import { EntryKind, encodeLedger, type LedgerEntry, maxStepCount } from "../../../src/core/model/runs/ledger.ts";
import { hasOldRule } from "../../../src/core/older-formats/rules.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { State } from "../../../src/core/state/state.ts";
import { unpackEntry } from "../../../src/journal/format/codec.ts";
import { onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("the rules of older formats");

interface Replay {
  readonly format: number;
  readonly steps: readonly (readonly [entry: string, digest: string])[];
}

const replays: readonly Replay[] = readFileSync(repositoryPath("test/golden/formats/older-replays.jsonl"), "utf8")
  .trimEnd()
  .split("\n")
  .map((line) => JSON.parse(line));

for (const format of [3, 4, 5, 6]) {
  test(`a log in format ${format} has its own release's digest after every entry`, () => {
    const logs = replays.filter((replay) => replay.format === format);
    is.not(logs.length, 0);

    for (const log of logs) {
      const state = new State();
      for (const [at, [entry, expected]] of log.steps.entries()) {
        const bytes = Buffer.from(entry, "base64");
        apply(state, at + 1, 0, checkEntry(unpackEntry(bytes, 0, bytes.length), "a replay"));
        is(digest(state), expected, `line ${replays.indexOf(log) + 1}, entry ${at + 1}`);
      }
    }
  });
}

function startJob(format: number) {
  const lab = new StateLab();
  lab.state.format = format;
  lab.do([Kind.TIMER_CREATED, "job", encodeDefinition(onceOf()), lab.atMs, lab.atMs, null]);
  return { lab, run: lab.run([Kind.RUN_DUE, 0, lab.atMs, 0, 0, 1]) };
}

test("a state that has no format yet follows today's rules", () => {
  is(hasOldRule(new State(), "noPayloadFiles"), false);
});

test("retention is unknown after an upgrade from a format that didn't store it", () => {
  const retentionAfter = (format: number) => {
    const { lab } = startJob(format);
    lab.do([Kind.FORMAT_RAISED, 8]);
    return lab.state.retention;
  };
  equal([4, 5].map(retentionAfter), [null, []]);
});

test("until format 5, any declared time is only a time", () => {
  const declaredTimeIn = (format: number) => {
    const { lab } = startJob(format);
    lab.do([Kind.TIMER_DECLARED, 0, inCode]);
    return lab.state.items.declaredTime.get(0);
  };
  equal([4, 5].map(declaredTimeIn), [inCode, 0]);
});

test("until format 6, a long snooze excuses nothing", () => {
  const isExcusedIn = (format: number): boolean => {
    const { lab, run } = startJob(format);
    lab.do([Kind.RUN_SNOOZED, run.id, run.token, lab.atMs + 3_600_000]);
    return run.triedSinceMs === 0;
  };
  equal([5, 6].map(isExcusedIn), [false, true]);
});

test("format 6 limits a ledger's size, but not its entries' names or number", () => {
  const outcomesOf = (entries: readonly LedgerEntry[]) =>
    [6, 7].map((format) => {
      const { lab, run } = startJob(format);
      return lab.do([Kind.RUN_LEDGER_SAVED, run.id, run.token, encodeLedger({ entries })]).kind === "rejected";
    });
  const many = Array.from(
    { length: maxStepCount + 1 },
    (_, at): LedgerEntry => ({ kind: EntryKind.STEP, name: `${at}`, value: null }),
  );

  equal(outcomesOf(many), [false, true]);
  equal(outcomesOf([{ kind: EntryKind.RECEIVED, name: "", value: null }]), [false, true]);
  equal(outcomesOf([{ kind: EntryKind.STARTED, name: "new kind", value: null }]), [true, false]);
});

test.run();
