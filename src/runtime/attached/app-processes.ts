/**
 * What a runtime can learn about an application without a connection: whether its process lives, and the ends that it has left.
 *
 * An application may have to end before there is another runtime, above all that of a killed supervisor. It then leaves its last messages
 * in the file `kron.ends`, so that the work is not done again. Each line has its id and one message, as V8 serializes them, in base64.
 * Several processes may append to the file.
 */

import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { State } from "../../core/state/state.ts";
import { appIdPrefix, isAppId } from "../../core/state/worker-table.ts";
import type { Message } from "../../engine/execution/app-protocol.ts";
import type { AppSurroundings, ProcessCondition } from "../../engine/execution/apps.ts";
import { processSpace } from "../../ipc/process-space.ts";
import { quietly } from "../../journal/fs/files.ts";
import { isAlive, markProcess, readBootId } from "../../journal/fs/lock.ts";
import { randomId, systemClock, systemRandom } from "../../system/system.ts";

const endsName = "kron.ends";
/** An id has at most 200 bytes, and a space may contain a host name. */
const spaceCharsMax = 110;

let ownSpace: string | undefined;

/** A new id for an application in this process. Other processes of the machine can see from it whether the process has ended. */
export function newAppId(): string {
  const { pid, startTicks } = markProcess(process.pid);
  return appIdPrefix + [spaceOfThisProcess(), pid, startTicks, randomId(systemRandom(), 4)].join("/");
}

/** The processes among which the system can say what this one does. */
export function spaceOfThisProcess(): string {
  ownSpace ??= processSpace().slice(0, spaceCharsMax);
  return ownSpace;
}

/** The surroundings of the runtime of `directory`. Without `hasNetwork`, all applications are on this machine. */
export function appSurroundings(directory: string, hasNetwork: boolean): AppSurroundings {
  return {
    realClock: systemClock(),
    conditionOf: (id) => conditionOf(id, hasNetwork),
    leftBy: (id) => readEnds(directory, id),
  };
}

function conditionOf(id: string, hasNetwork: boolean): ProcessCondition {
  const [space = "", pid, startTicks] = id.slice(appIdPrefix.length).split("/");
  if (space !== spaceOfThisProcess()) return hasNetwork || space.startsWith(readBootId()) ? "unknown" : "gone";
  if (!isAlive(Number(pid))) return "gone";
  let stat: string;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  } catch {
    // Only Linux says more.
    return "sleeping";
  }
  // See proc_pid_stat(5). The name of the program may contain spaces, and ends with the last parenthesis.
  const { 1: state = "", 20: ticks } = stat.slice(stat.lastIndexOf(")")).split(" ");
  if (ticks !== startTicks || "ZX".includes(state)) return "gone";
  return "Tt".includes(state) ? "stopped" : state === "R" ? "computing" : "sleeping";
}

/** Adds messages of the application `id` to the file. If that fails, their runs count as lost. */
export function leaveEnds(directory: string, id: string, messages: readonly Message[]): void {
  if (messages.length === 0) return;
  const { serialize } = process.getBuiltinModule("node:v8");
  quietly(() => {
    const lines = messages.map((message) => `\n${serialize([id, message]).toString("base64")}`);
    appendFileSync(join(directory, endsName), lines.join(""), { mode: 0o600 });
  });
}

/** The messages of an application in the file, without those that a crash has cut short. */
function readEnds(directory: string, id: string): Message[] {
  const messages: Message[] = [];
  quietly(() => {
    for (const line of readFileSync(join(directory, endsName), "latin1").split("\n")) {
      quietly(() => {
        const [from, message] = process.getBuiltinModule("node:v8").deserialize(Buffer.from(line, "base64"));
        if (from === id) messages.push(message);
      });
    }
  });
  return messages;
}

/** Removes the file if no application has a run. Until then it stays, as a runtime may be killed before it has recorded the ends. */
export function removeEnds(directory: string, { workers }: State): void {
  for (const { id, runningCount } of workers.values()) if (runningCount > 0 && isAppId(id)) return;
  quietly(() => rmSync(join(directory, endsName), { force: true }));
}
