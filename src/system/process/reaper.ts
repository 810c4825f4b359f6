/**
 * Ends all child processes when this process ends, even by SIGKILL.
 *
 * A shell in its own session learns the process groups of all children through a pipe. When the pipe closes, it sends
 * SIGTERM to the remaining groups, waits for the grace, sends SIGKILL, and exits. It starts with the first child, and
 * again if it dies. On Windows, which has no process groups, the reaper does nothing and logs that once.
 */

import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { Socket } from "node:net";
import type { Clock, Logger, Random } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import { randomId } from "../system.ts";

/** What a reaper needs. */
export interface ReaperParts {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** From SIGTERM to SIGKILL, in milliseconds; default 5,000. */
  readonly graceMs?: number | undefined;
}

/** A process of a supervised app, or one that executes commands or modules. */
type ChildKind = "app" | "target";

/** A process about to be started. Call either `watch` or `drop`, directly after the start. */
export interface Expected {
  /** A variable for the environment of the process. */
  readonly variable: readonly [name: string, value: string];
  /** The process was started, as leader of the group `pgid`. Returns a function to call when the group has ended. */
  watch(pgid: number): () => void;
  /** The process could not be started. */
  drop(): void;
}

/** From SIGTERM to SIGKILL, in milliseconds. */
const graceMsDefault = 5_000;
/** A shell that ended sooner than this is not restarted at once. */
const lifeMsMin = 1_000;

/** Ends process groups when this process ends. */
export class Reaper {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #logger: Logger;
  readonly #graceMs: number;
  readonly #isPosix: boolean;
  /** Number of watchers by group. */
  readonly #groups = new Map<number, number>();
  readonly #marks = new Set<string>();
  #shell: ChildProcess | undefined;
  #startedMs = Number.NEGATIVE_INFINITY;
  #isWaiting = false;
  #isClosed = false;
  #hasSaid = false;

  constructor(parts: ReaperParts, platform: string = process.platform) {
    this.#clock = parts.clock;
    this.#random = parts.random;
    this.#logger = parts.logger;
    this.#graceMs = parts.graceMs ?? graceMsDefault;
    this.#isPosix = platform !== "win32";
  }

  /** The process id of the shell; undefined when there is none now. */
  get pid(): number | undefined {
    return this.#shell?.pid;
  }

  /**
   * Announces a process. It is then found even if this process is killed before it can report the group. Of an app, the reaper
   * also ends the descendants that have left the group.
   */
  expect(kind: ChildKind = "target"): Expected {
    const mark = `${markPrefix(process.pid, kind)}${randomId(this.#random)}`;
    const drop = (): void => {
      this.#marks.delete(mark);
      this.#send(`! ${mark}\n`);
    };
    this.#marks.add(mark);
    this.#send(`? ${mark}\n`);
    return {
      variable: [markVariable, mark],
      watch: (pgid) => {
        if (kind === "target") return this.#watch(pgid, mark);
        const release = this.watch(pgid);
        return () => {
          release();
          drop();
        };
      },
      drop,
    };
  }

  /** Watches an existing process group. Returns a function to call when the group has ended. */
  watch(pgid: number): () => void {
    return this.#watch(pgid, "");
  }

  /** Ends the groups that are still watched, and the shell. This process need not wait for it. */
  close(): void {
    this.#isClosed = true;
    this.#shell?.stdin?.end();
    this.#shell = undefined;
  }

  #watch(pgid: number, mark: string): () => void {
    assert(Number.isSafeInteger(pgid) && pgid > 1, "a process group has a number of its own");
    this.#groups.set(pgid, (this.#groups.get(pgid) ?? 0) + 1);
    this.#marks.delete(mark);
    this.#send(`+ ${pgid} ${mark}\n`);
    let isWatched = true;
    return () => {
      if (!isWatched) return;
      isWatched = false;
      this.#release(pgid);
    };
  }

  #release(pgid: number): void {
    const watchers = (this.#groups.get(pgid) ?? 1) - 1;
    if (watchers === 0) this.#groups.delete(pgid);
    else this.#groups.set(pgid, watchers);
    this.#send(`- ${pgid}\n`);
  }

  #send(line: string): void {
    // A new shell gets the content of both sets, which includes this line.
    if (this.#shell === undefined) this.#start();
    else this.#shell.stdin?.write(line);
  }

  #start(): void {
    if (this.#isClosed || this.#isWaiting || this.#groups.size + this.#marks.size === 0) return;
    if (!this.#isPosix) {
      this.#sayOnce(
        undefined,
        "This system has no process groups: if this process is killed, the children of its children continue",
      );
      return;
    }
    const livedMs = this.#clock.monotonicMs() - this.#startedMs;
    if (livedMs < lifeMsMin) this.#startLater(lifeMsMin - livedMs);
    else this.#startNow();
  }

  #startLater(delayMs: number): void {
    this.#isWaiting = true;
    this.#clock.wakeAfter(
      delayMs,
      () => {
        this.#isWaiting = false;
        if (this.#shell === undefined) this.#start();
      },
      false,
    );
  }

  #startNow(): void {
    this.#startedMs = this.#clock.monotonicMs();
    const tenths = String(Math.ceil(this.#graceMs / 100));
    // A session of its own, so that signals to this process's group or terminal do not reach the shell.
    // The script is in a variable, as `ps` and `systemctl status` show all arguments.
    const shell = spawn("/bin/sh", ["-c", 'eval "$SCRIPT"', "kron-reaper", tenths], {
      cwd: "/",
      env: { PATH: process.env.PATH ?? "/usr/bin:/bin", SCRIPT: reaperScript },
      detached: true,
      stdio: ["pipe", "ignore", "ignore"],
    });
    this.#shell = shell;
    shell.unref();
    if (shell.stdin instanceof Socket) shell.stdin.unref();
    // A broken pipe is followed by the exit.
    shell.stdin.on("error", () => undefined);
    shell.once("error", (error) => this.#gone(shell, error));
    shell.once("exit", (code, signal) => this.#gone(shell, new Error(`It ended with ${signal ?? code}`)));
    for (const mark of this.#marks) shell.stdin.write(`? ${mark}\n`);
    for (const [pgid, watchers] of this.#groups) shell.stdin.write(`+ ${pgid}\n`.repeat(watchers));
  }

  #gone(shell: ChildProcess, error: Error): void {
    if (this.#shell !== shell) return;
    this.#shell = undefined;
    this.#sayOnce(error, "The reaper of child processes ended and is started again");
    this.#start();
  }

  #sayOnce(err: Error | undefined, message: string): void {
    if (!this.#hasSaid) this.#logger.warn({ err }, message);
    this.#hasSaid = true;
  }
}

/** The variable that carries the mark of a process. Its descendants inherit it. */
const markVariable = "KRON_SPAWN_MARK";

/** How the marks begin that the process `ownerPid` gives. */
function markPrefix(ownerPid: number, kind: ChildKind): string {
  return `${ownerPid}-${kind}-`;
}

/**
 * The script of the reaper: a POSIX shell that stores process groups while its owner lives, and ends them when its
 * input closes, which it does however the owner ends. Its only argument is the grace in tenths of a second.
 *
 * Input lines: `? <mark>` a process with this mark is about to be started; `! <mark>` it could not be; `+ <pgid>
 * [<mark>]` it was, as leader of this group; `- <pgid>` the group has ended.
 *
 * An owner that is killed between the start of a process and its `+` leaves only a mark. Where `/proc` exists, the
 * script finds the groups of all processes with the mark in their environment. Its input closes only after the new process has loaded its
 * program, as until then the process has a copy of the pipe. The second search covers a kernel that is still loading
 * it.
 */
const reaperScript = `
trap '' HUP INT QUIT TERM PIPE
groups=' '
marks=' '
without() {
  case $1 in
    *" $2 "*) rest="\${1%%" $2 "*} \${1#*" $2 "}" ;;
    *) rest=$1 ;;
  esac
}
seek() {
  for mark in $marks; do
    for environ in $(grep -l "${markVariable}=$mark" /proc/[0-9]*/environ 2>/dev/null); do
      read -r stat 2>/dev/null < "\${environ%environ}stat" || continue
      set -- \${stat##*) }
      case $groups in
        *" $3 "*) ;;
        *) if [ "$3" -gt 1 ]; then groups="$groups$3 "; fi ;;
      esac
    done
  done
}
send() {
  for group in $groups; do
    kill -s "$1" -- "-$group" 2>/dev/null
  done
}
nap() {
  if sleep 0.1 2>/dev/null; then
    rounds=$((rounds - 1))
  else
    sleep 1
    rounds=$((rounds - 10))
  fi
}
while read -r verb value mark; do
  case $verb in
    '?') marks="$marks$value " ;;
    '!') without "$marks" "$value"; marks=$rest ;;
    '+')
      groups="$groups$value "
      if [ -n "$mark" ]; then without "$marks" "$mark"; marks=$rest; fi
      ;;
    '-') without "$groups" "$value"; groups=$rest ;;
  esac
done
rounds=$1
if [ "$marks" != ' ' ]; then seek; nap; seek; fi
send TERM
while :; do
  left=' '
  for group in $groups; do
    if kill -s 0 -- "-$group" 2>/dev/null; then left="$left$group "; fi
  done
  groups=$left
  if [ "$groups" = ' ' ]; then exit 0; fi
  if [ "$rounds" -le 0 ]; then break; fi
  nap
done
send KILL
`;

// Finds the processes that a child process has started: those in its process group, and on Linux also those that have left the group.
// These still have its mark (`reaper.ts`) in their environment, unless they were given a new environment.

const checkMs = 50;

/** The process group `pgid` if it has a process, and the groups of all processes with this mark. */
export function liveGroups(pgid: number, mark: string): number[] {
  if (process.platform !== "linux") return signalGroup(pgid, 0) ? [pgid] : [];
  const found = liveProcesses().filter(({ pid, group }) => group === pgid || hasMark(pid, mark));
  return [...new Set(found.map(({ group }) => group))];
}

/** The options of `spawn` for a child that leads its own group. Windows has no groups. There it gets a hidden console, which Ctrl-C does not reach. */
export const ownGroup = { detached: process.platform !== "win32", windowsHide: true } as const;

/** Signals a child of `ownGroup` with its descendants. Windows has no signals: there they all end at once. Throws as `process.kill` does. */
export function signalTree(child: ChildProcess, signal: NodeJS.Signals): void {
  const { pid, exitCode, signalCode } = child;
  if (pid === undefined) return;
  if (ownGroup.detached) {
    process.kill(-pid, signal);
  } else if (exitCode === null && signalCode === null) {
    // Only while the child runs: Windows soon gives its id to another process.
    const taskkill = `${process.env.SystemRoot}\\System32\\taskkill.exe`;
    spawnSync(taskkill, ["/pid", String(pid), "/t", "/f"], { stdio: "ignore", windowsHide: true, timeout: 5_000 });
    child.kill(signal);
  }
}

/** Sends a signal to a process group. False when there is none. */
export function signalGroup(pgid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return ownGroup.detached && pgid > 1 && process.kill(-pgid, signal);
  } catch {
    // The group has ended.
    return false;
  }
}

/** Resolves with true when `isOver` says so, or with false after `timeoutMs`. */
export async function poll(clock: Clock, timeoutMs: number, isOver: () => boolean): Promise<boolean> {
  const beginMs = clock.monotonicMs();
  while (!isOver()) {
    const waitedMs = clock.monotonicMs() - beginMs;
    if (waitedMs >= timeoutMs) return false;
    // A check reads a file of each process of the machine, so checks become rarer.
    const delayMs = Math.min(Math.max(checkMs, waitedMs / 10), timeoutMs - waitedMs);
    await new Promise<void>((resolve) => clock.wakeAfter(delayMs, resolve));
  }
  return true;
}

/** Whether the process `ownerPid` was killed, and child processes of this kind still run. Only Linux can find them. */
export function hasOrphans(ownerPid: number | undefined, kind: ChildKind): boolean {
  if (ownerPid === undefined || process.platform !== "linux") return false;
  // In a container, this process may have the id of the killed one.
  if (ownerPid !== process.pid && readProcess(ownerPid) !== undefined) return false;
  return liveProcesses().some(({ pid }) => pid !== process.pid && hasMark(pid, markPrefix(ownerPid, kind)));
}

/** How long they can run. Their reaper counts its grace in steps, which take longer on a busy machine. */
export const orphansMsMax = 2 * graceMsDefault;

interface LiveProcess {
  readonly pid: number;
  readonly group: number;
}

function liveProcesses(): LiveProcess[] {
  try {
    return readdirSync("/proc").flatMap((name) => (/^\d/.test(name) ? (readProcess(Number(name)) ?? []) : []));
  } catch {
    // /proc is not mounted.
    return [];
  }
}

/** Undefined for a process that has ended, also if no parent has noticed that yet. */
function readProcess(pid: number): LiveProcess | undefined {
  const stat = readOrEmpty(`/proc/${pid}/stat`);
  // See proc_pid_stat(5). The name of the program may contain spaces, and ends with the last parenthesis.
  const [, state = "Z", , group] = stat.slice(stat.lastIndexOf(")")).split(" ");
  return state === "Z" ? undefined : { pid, group: Number(group) };
}

function hasMark(pid: number, mark: string): boolean {
  return readOrEmpty(`/proc/${pid}/environ`).includes(`${markVariable}=${mark}`);
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    // The process has ended, or belongs to another user.
    return "";
  }
}
