/**
 * Ends of attempts that a process could not give to any runtime before it ended, in a file of the data directory. The next runtime records
 * them, so the work is not done again. Above all, the application of a killed supervisor ends before the next supervisor begins.
 *
 * Each line is one end with its fencing token, as V8 serializes it, in base64. Several processes may append to the file.
 */

import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import { keptResult } from "../core/payload-copy.ts";
import type { Engine } from "../engine/engine.ts";
import { quietly } from "../journal/files.ts";
import type { AttemptEnd, Runner } from "../ports.ts";

/** The name of the file, which claims runs as a process does. */
export const leftEndsName = "kron.ends";

/** Ends by fencing token. */
export type LeftEnds = ReadonlyMap<number, AttemptEnd>;

/** Adds ends to the file. If that fails, their runs count as lost. */
export function leaveEnds(directory: string, ends: LeftEnds): void {
  if (ends.size === 0) return;
  const { serialize } = process.getBuiltinModule("node:v8");
  quietly(() => {
    const lines = Array.from(ends, ([token, end]) => `\n${serialize([token, plainEnd(end)]).toString("base64")}`);
    appendFileSync(join(directory, leftEndsName), lines.join(""), { mode: 0o600 });
  });
}

/** The ends in the file, without those that a crash has cut short. */
export function readLeftEnds(directory: string): LeftEnds {
  const ends = new Map<number, AttemptEnd>();
  quietly(() => {
    for (const line of readFileSync(join(directory, leftEndsName), "latin1").split("\n")) {
      quietly(() => {
        const [token, end] = process.getBuiltinModule("node:v8").deserialize(Buffer.from(line, "base64"));
        ends.set(token, end.kind === "succeeded" ? end : { kind: end.kind, error: fromLoggedError(end.error) });
      });
    }
  });
  return ends;
}

/** Has `engine` record `ends`. The file stays until a start needs none of them, as this one may be killed before it has written them. */
export function recordLeftEnds(directory: string, ends: LeftEnds, engine: Engine): void {
  const start: Runner["start"] = ({ fencingToken }, done) => {
    const end = ends.get(fencingToken);
    if (end !== undefined) done(end);
    return { abort: () => undefined };
  };
  const taken = engine.claim(leftEndsName, [...ends.keys()], { start });
  if (taken.length === 0) quietly(() => rmSync(join(directory, leftEndsName)));
}

function plainEnd(end: AttemptEnd): object {
  if (end.kind !== "succeeded") return { kind: end.kind, error: toLoggedError(end.error) };
  const kept = keptResult(end.result);
  return kept !== undefined && "note" in kept
    ? { kind: end.kind, note: kept.note }
    : { kind: end.kind, result: kept?.value };
}
