/** Reads from the runtime or, without one, from the files. The code for files is loaded only when needed. */

import type { Caller } from "../../src/api/operations.ts";
import type { CommandContext } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import type { DisplayZone } from "../text/times.ts";
import { askLive, type Live } from "./live.ts";
import type { RuntimePresence } from "./runtime-presence.ts";
import { displayZone } from "./zones.ts";

/** An answer with its source. */
export type With<T> = T & { readonly seen: Seen };

/** The source of an answer. */
export interface Source {
  /** The state of the runtime: its own answer, or the one in the log. */
  readonly state: RuntimePresence["state"] | Live["status"]["state"];
  readonly pid: number | undefined;
  readonly asOfEntry: number;
  readonly asOfMs: number;
  readonly via: "socket" | "files";
}

/** Facts about an answer. */
export interface Seen {
  readonly runtime: Source;
  /** The zone in which times are shown. */
  readonly zone: DisplayZone;
  /** Call it at the end. Prints what is missing from the answer, and returns the exit code. */
  report(): ExitCodeValue;
}

/** The answer of `ask`, which reads from the runtime or from the files. Rejects with errors of `ask`. */
export async function look<T extends object>(
  context: CommandContext,
  ask: (asked: Caller) => Promise<T>,
): Promise<With<T>> {
  const found = await askLive(context, async (live) => ({
    seen: { runtime: sourceOf(live), zone: displayZone(context), report: () => ExitCode.OK },
    ...(await ask(live.client)),
  }));
  return found ?? (await (await import("./offline/files-client.ts")).readFiles(context, ask));
}

/** The runtime as a source. */
export function sourceOf({ status }: Pick<Live, "status">): Source {
  const { state, pid, lastIndex, lastAtMs } = status;
  return { state, pid, asOfEntry: lastIndex, asOfMs: lastAtMs, via: "socket" };
}

/** Prints a note that no runtime executes the shown due times. `more` is about the last runtime. */
export function noteNoRuntime(context: CommandContext, { runtime }: Seen, more = "timers run when one starts"): void {
  if (context.output.options.isJson || runtime.via === "socket" || runtime.state === "running") return;
  sayNoRuntime(context, more);
}

/** Prints that no runtime is running, with the directory: the user may have meant another one. */
export function sayNoRuntime({ output, dataDir, store }: CommandContext, more: string): void {
  output.message(
    `note: no Kron runtime is running ${store === undefined ? `in ${printable(dataDir)}` : "on this store"}; ${more}`,
  );
}

/**
 * Makes a change: by the runtime or, without one, in the files, with their lock and without running any timers. Rejects with errors of
 * `byRuntime` and `inFiles`, and as the start of a runtime does.
 */
export async function change<T extends object>(
  context: CommandContext,
  byRuntime: (live: Live) => Promise<T>,
  inFiles: (asked: Caller) => Promise<T>,
): Promise<T & { readonly via: "socket" | "files" }> {
  const made = await askLive(context, byRuntime);
  if (made !== undefined) return { ...made, via: "socket" };
  const { changeFiles } = await import("./offline/files-client.ts");
  return { ...(await changeFiles(context, inFiles)), via: "files" };
}
