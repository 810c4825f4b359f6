/** Parses an export's pauses, limits, tokens, sync marks, and reserved IDs into the calls that restore them. */

import { parseNote } from "../../api/queues/pause-handlers.ts";
import type { InputOf } from "../../contract/operations.ts";
import { parseInput } from "../../contract/params.ts";
import { parseGroup } from "../../core/model/group.ts";
import { parseScopedId, scopedId, splitScopedId } from "../../core/model/ids.ts";
import { isLoggedMark, isLoggedToken } from "../../core/model/record-shape.ts";
import { optionError, validateOptions } from "../../core/options/option-parser.ts";
import { parseQueueChanges, parseQueueName } from "../../core/options/queue-options.ts";
import { parseTaskName } from "../../core/options/target-options.ts";
import type { QueuePart } from "../../core/policy/queue.ts";
import { parseReservations } from "../../core/state/items/exported-reservations.ts";
import type { LoggedMark } from "../../core/state/sync-marks.ts";
import { type LoggedToken, maxTokens, type Token, toLoggedToken } from "../../core/state/tokens.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { parseTime } from "./line-fields.ts";

/** The calls that restore a queue's pauses and overridden limits. */
export interface ImportedQueue {
  readonly pauses: readonly InputOf<"queue.pause">[];
  readonly updates: readonly InputOf<"queue.update">[];
}

const queueFields: ReadonlySet<string> = new Set([
  "kind",
  "name",
  "pause",
  "pausedGroups",
  "pausedTasks",
  "override",
  "groupLimits",
]);
const pauseFields: ReadonlySet<string> = new Set(["untilMs", "reason", "by"]);
const groupPauseFields: ReadonlySet<string> = new Set([...pauseFields, "group"]);
const taskPauseFields: ReadonlySet<string> = new Set([...pauseFields, "task"]);
const overrideFields: ReadonlySet<string> = new Set(["limits", "by"]);
const groupOverrideFields: ReadonlySet<string> = new Set([...overrideFields, "group"]);

const sourceFields: ReadonlySet<string> = new Set(["recordCount", "usedThroughMs", "retention"]);
const globalPauseFields: ReadonlySet<string> = new Set(["kind", "tenant", "untilMs", "reason"]);

/** Each method throws a `KronError` if its line is invalid. */
export class ImportedSettings {
  /** Absent before export format 3. */
  source: InputOf<"state.import"> | undefined;
  readonly pauses: InputOf<"all.pause">[] = [];
  readonly queues: ImportedQueue[] = [];
  /** An empty list means that they were all revoked, which isn't the same as never having had any. */
  tokens: readonly LoggedToken[] | undefined;
  readonly marks: LoggedMark[] = [];
  readonly reservedIds: InputOf<"ids.import">[] = [];

  /** Takes the header's `stored`. */
  setSource(stored: unknown): void {
    this.source = parseInput("state.import", validateOptions(stored, "stored", "stored.", sourceFields));
  }

  addPause(line: RawOptions): void {
    const { tenant, untilMs, reason } = validateOptions(line, "a pause's line", "", globalPauseFields);
    const fields = {
      tenant: tenant ?? undefined,
      reason: reason ?? undefined,
      until: parseTime(untilMs, "untilMs", 1),
    };
    const pause = parseInput("all.pause", fields);
    if (pause.tenant !== undefined) scopedId(pause.tenant, "job");
    parseNote(pause.reason ?? "", "reason");
    this.pauses.push(pause);
  }

  addQueue(line: RawOptions): void {
    this.queues.push(parseQueue(validateOptions(line, "a queue's line", "", queueFields)));
  }

  addTokens({ tokens }: RawOptions): void {
    const isList = Array.isArray(tokens) && tokens.every(isPlainObject);
    const logged = isList ? (tokens as unknown as Token[]).map(toLoggedToken) : undefined;
    if (logged === undefined || !logged.every(isLoggedToken) || this.tokens !== undefined || logged.length > maxTokens)
      throw optionError("tokens", "Expected one line of tokens, as `kron export --secrets` writes it");
    this.tokens = logged;
  }

  addReservedIds({ key, entries }: RawOptions): void {
    const ids = parseInput("ids.import", { key, entries });
    if (ids.key.length !== 2 || parseReservations(Buffer.from(ids.entries, "base64")) === undefined)
      throw optionError("entries", "Expected a line of reserved IDs, as `kron export` writes it");
    this.reservedIds.push(ids);
  }

  addMarks({ marks }: RawOptions): void {
    if (!Array.isArray(marks) || !marks.every(isLoggedMark))
      throw optionError("marks", "Expected each mark to be [id, source, settled, pending]");
    for (const mark of marks) this.marks.push(mark);
  }
}

function parseQueue(line: RawOptions): ImportedQueue {
  const { tenant, name } = splitScopedId(parseScopedId(line.name));
  const queue = { queue: parseQueueName(name), ...(tenant !== null && { tenant }) };
  const parsePause = ({ untilMs, reason, by }: RawOptions, part: QueuePart = {}): InputOf<"queue.pause"> => {
    const fields = { reason: reason ?? undefined, by: by ?? undefined, until: parseTime(untilMs, "pause.untilMs", 1) };
    return parseInput("queue.pause", { ...queue, ...fields, ...part });
  };

  const { pause, pausedGroups = [], pausedTasks = [], override, groupLimits = [] } = line;
  if (!Array.isArray(pausedGroups)) throw optionError("pausedGroups", "Expected pausedGroups to be an array");
  const pauses = pausedGroups.map((each) => {
    const fields = validateOptions(each, "a paused group", "pausedGroups.", groupPauseFields);
    return parsePause(fields, { group: parseGroup(fields.group) });
  });

  if (!Array.isArray(pausedTasks)) throw optionError("pausedTasks", "Expected pausedTasks to be an array");
  for (const each of pausedTasks) {
    const fields = validateOptions(each, "a paused task", "pausedTasks.", taskPauseFields);
    pauses.push(parsePause(fields, { task: parseTaskName(fields.task, "pausedTasks.task") }));
  }
  if (pause !== undefined) pauses.push(parsePause(validateOptions(pause, "pause", "pause.", pauseFields)));

  const parseUpdate = ({ limits, by }: RawOptions, group?: string): InputOf<"queue.update"> => {
    parseQueueChanges(limits);
    return parseInput("queue.update", { ...queue, limits, group, by: by ?? undefined });
  };

  if (!Array.isArray(groupLimits)) throw optionError("groupLimits", "Expected groupLimits to be an array");
  const updates = groupLimits.map((each) => {
    const fields = validateOptions(each, "a group's limits", "groupLimits.", groupOverrideFields);
    return parseUpdate(fields, parseGroup(fields.group));
  });
  if (override !== undefined)
    updates.push(parseUpdate(validateOptions(override, "override", "override.", overrideFields)));

  for (const note of [...pauses.flatMap(({ reason, by }) => [reason, by]), ...updates.map(({ by }) => by)])
    parseNote(note ?? "", "a note");
  return { pauses, updates };
}
