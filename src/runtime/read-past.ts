/**
 * Reads earlier events from the journal, in a separate process. That needs a copy of the state for some time, and would delay a server or
 * application that did it itself.
 */

import { spawn } from "node:child_process";
import { setPriority } from "node:os";
import { createInterface } from "node:readline";
import type { JournalEvent, ReadPast } from "../api/event-feeds.ts";
import { KronError } from "../core/errors.ts";
import { quietly } from "../journal/files.ts";
import { visibleTo } from "../runners/environment.ts";
import { ownFile } from "../system/own-file.ts";

/** A log that the command line can read: in a directory, or in a schema of the database at `url`. */
export type LogPlace = { readonly dataDir: string } | { readonly url: string; readonly schema: string };

const readerPriority = 10;

/** Reads the log, if the `kron events` command is available. `types` are types or names of events. */
export function pastReader(log: LogPlace, types = "run,missed,timer,worker"): ReadPast {
  const { place, variables } = optionsOf(log);
  return async (firstIndex, lastIndex, tell, signal) => {
    const range = ["--after", String(firstIndex - 1), "--to", String(lastIndex), "--type", types];
    const args = [programPath(), "events", "--jsonl", ...place, ...range];
    const child = spawn(process.execPath, args, {
      env: { ...visibleTo(process.env), ...variables },
      stdio: ["ignore", "pipe", "ignore"],
      signal,
    });
    // Timers come first.
    const { pid } = child;
    if (pid !== undefined) quietly(() => setPriority(pid, readerPriority));
    const ended = new Promise<number | null>((resolve) => {
      child.once("error", () => resolve(null)).once("close", resolve);
    });
    for await (const line of createInterface({ input: child.stdout })) tell(journalEvent(line));
    const exitCode = await ended;
    if (exitCode !== 0) throw new KronError("KRON_STOPPED", `Reading events of the past ended with ${exitCode}`);
  };
}

function optionsOf(log: LogPlace): { readonly place: readonly string[]; readonly variables: NodeJS.ProcessEnv } {
  if ("dataDir" in log) return { place: ["--data-dir", log.dataDir], variables: {} };
  const url = new URL(log.url);
  const { password } = url;
  url.searchParams.set("schema", log.schema);
  // Other users of the machine can see the options.
  url.password = "";
  return {
    place: ["--store", url.href],
    variables: password === "" ? {} : { PGPASSWORD: decodeURIComponent(password) },
  };
}

/** The program `kron`, in the package or beside the sources. */
function programPath(): string {
  const here = (): string => import.meta.url;
  const path = ownFile("./kron.js", here) ?? ownFile("../../bin/kron.js", here);
  if (path !== undefined) return path;
  throw new KronError("KRON_STOPPED", "Events of the past cannot be read: this application was bundled with Kron");
}

function journalEvent(line: string): JournalEvent {
  const { version: _, index, ...event } = JSON.parse(line);
  const { firstIndex, lastIndex } = event;
  return event.type === "DROPPED" ? { kind: "dropped", firstIndex, lastIndex } : { kind: "event", index, event };
}
