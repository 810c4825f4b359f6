/**
 * Starts the processes of one instance of an app, and ends them with all that they have started. Each leads its own process group, which
 * the reaper knows. The supervisor reads its output, hears `process.send("ready")`, and passes settings in its environment.
 *
 * The _main_ process of an app has its runs and servers. It is the one that was started, or under a command such as `npm start` a
 * descendant of it. It is asked to end first, so that it can still use its own children. The others are asked when it has ended.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import type { Clock, Random } from "../ports.ts";
import { type Expected, liveGroups, ownGroup, poll, signalGroup, signalTree } from "../system/process/reaper.ts";
import { randomId } from "../system/system.ts";
import {
  type AppMessage,
  type AppPeer,
  type AppPeerListener,
  type Binding,
  type ChannelSettings,
  channelVariable,
  isPlain,
} from "./app-channel.ts";
import type { AppSockets, BoundSocket } from "./app-sockets.ts";
import type { ExitInfo } from "./child/child.ts";
import type { ChildProcesses, ChildProcessHandle, ChildProcessListener } from "./child/child-driver.ts";
import type { SuperviseSettings } from "./supervise-options.ts";
import { supervisionVariable } from "./supervision.ts";

/** What `AppProcesses` needs. */
export interface AppProcessesOptions {
  readonly app: SuperviseSettings;
  readonly preload: Preload;
  readonly sockets: AppSockets;
  /** The path of the `AppChannel`. */
  readonly channelPath: string;
  readonly environment: NodeJS.ProcessEnv;
  readonly dataDir: string;
  readonly instance: number;
  readonly random: Random;
  readonly clock: Clock;
  /** Announces a process to the reaper, which ends it when this process is gone. */
  readonly expect: () => Expected;
  /** Receives the streams of a new process. They must be read to their end. */
  readonly output: (stream: "stdout" | "stderr", readable: Readable) => void;
  /** Drains the connections of a process, by its key, or ends their attempts as lost. */
  readonly drain: (key: string) => Promise<void>;
  readonly gone: (key: string) => void;
  /** Whether the supervisor ends. It then asks the app to end when the runs have finished. */
  readonly isStopping: () => boolean;
  readonly warn: (line: string) => void;
}

/** Starts processes of one instance. */
export class AppProcesses implements ChildProcesses {
  readonly #options: AppProcessesOptions;
  /** Each stays until all that it has started has ended. */
  readonly #processes = new Map<string, AppProcess>();
  /** Whether the previous process reported to be ready, or listened. The next one is then expected to do so too. */
  #givesSign: boolean | undefined;

  constructor(options: AppProcessesOptions) {
    this.#options = options;
  }

  /** The process with this key. */
  find(key: string): AppProcess | undefined {
    return this.#processes.get(key);
  }

  /** The process with this pid. */
  withPid(pid: number | undefined): AppProcess | undefined {
    return [...this.#processes.values()].find((process) => process.pid === pid);
  }

  async drain(process: ChildProcessHandle): Promise<void> {
    const app = process as AppProcess;
    await Promise.all([this.#options.drain(app.key), app.leave()]);
  }

  /** Kills all processes and what they have started. */
  force(): void {
    for (const process of this.#processes.values()) process.killAll();
  }

  /** Resolves when nothing is left of the processes that were started until now. */
  async whenGone(): Promise<void> {
    await Promise.all([...this.#processes.values()].map((process) => process.endAll()));
  }

  spawn(listener: ChildProcessListener): AppProcess {
    const { app, random, gone } = this.#options;
    const { waitReady } = app.policy;
    const key = randomId(random);
    const process = new AppProcess(this.#options, key, listener, {
      rule: {
        whenListening: !waitReady,
        whenIdle: !waitReady && this.#givesSign !== true,
        withKron: this.#givesSign === false,
      },
      noteSign: (isSign) => {
        this.#givesSign = isSign;
      },
      socketsNeeded: () => Math.max(...[...this.#processes.values()].map(({ servedCount }) => servedCount)),
      gone: () => {
        this.#processes.delete(key);
        gone(key);
        for (const other of this.#processes.values()) other.checkReady();
      },
    });
    this.#processes.set(key, process);
    return process;
  }
}

/** What a process needs of its instance. */
interface Instance {
  readonly rule: Pick<ChannelSettings, "whenListening" | "whenIdle" | "withKron">;
  /** The process reported to be ready or listened, or it is only idle. */
  noteSign(isSign: boolean): void;
  /** On how many shared sockets the process listens that this one replaces. */
  socketsNeeded(): number;
  /** Nothing is left of the process. */
  gone(): void;
}

/** The state of one connection. */
interface Peer {
  readonly connection: AppPeer;
  isLoading: boolean;
  /** Set if it is from a main process. */
  pid?: number;
  shared?: { readonly binding: Binding; readonly socket: BoundSocket } | undefined;
  isListening: boolean;
}

/** A SIGTERM to all processes reaches the supervisor within this time. After it, the signal was for the app alone. */
const signalMs = 250;
/** The time for a command to end by itself after its main process, and to pass on the last output. */
const commandEndMs = 1_000;
/** How long to wait for processes that were killed. */
const killedMsMax = 5_000;
const lastOutputBytes = 8_192;
/** What programs print when another process has what they need. */
const blockedPattern =
  /EADDRINUSE|EBUSY|EEXIST|EISCONN|(?<![a-z/-])lock(ed|file)?(?![a-z.-])|in use|\bbusy\b|already running|another (process|instance)/i;
const codeErrorPattern = /^(Syntax|Reference|Type)Error|MODULE_NOT_FOUND/m;

/** A process of an app, with all that it starts. */
export class AppProcess implements ChildProcessHandle {
  /** The key with which it identifies itself. */
  readonly key: string;
  readonly startedAtMs: number;
  readonly #options: AppProcessesOptions;
  readonly #listener: ChildProcessListener;
  readonly #instance: Instance;
  readonly #child: ChildProcess;
  readonly #mark: string;
  readonly #release: () => void;
  readonly #peers = new Set<Peer>();
  readonly #exited: Promise<void>;
  #readiness: "starting" | "lacks-sockets" | "ready" = "starting";
  #left: Promise<void> | undefined;
  #whenLeft: () => void = () => undefined;
  #isAskedToEnd = false;
  #hasExited = false;
  #ended: Promise<void> | undefined;
  #lastOutput: Buffer = Buffer.alloc(0);

  constructor(options: AppProcessesOptions, key: string, listener: ChildProcessListener, instance: Instance) {
    this.key = key;
    this.startedAtMs = options.clock.nowMs();
    this.#options = options;
    this.#listener = listener;
    this.#instance = instance;
    const expected = options.expect();
    [, this.#mark] = expected.variable;
    const child = this.#start(expected);
    this.#child = child;
    this.#release = child.pid === undefined ? expected.drop : expected.watch(child.pid);
    child.on("message", (message) => {
      if (message === "ready") this.ready();
    });
    this.#exited = new Promise<ExitInfo>((resolve) => {
      child.once("exit", (code, signal) => {
        resolve({ code: code ?? undefined, signal: signal ?? undefined, isFailure: code !== 0 });
      });
      child.on("error", (error) => {
        // The same event reports signals that could not be sent, and a broken channel.
        if (child.pid === undefined) resolve({ code: undefined, signal: undefined, error, isFailure: true });
      });
    }).then((exit) => this.#noteExit(exit));
  }

  /** The id of its main process. */
  get pid(): number | undefined {
    return this.#mains()[0]?.pid ?? this.#child.pid;
  }

  /** Whether the process has ended, and only what it has started is left. */
  get hasExited(): boolean {
    return this.#hasExited;
  }

  /** On how many shared sockets it listens, if it is the one that serves its instance. Otherwise 0. */
  get servedCount(): number {
    const serves = this.#readiness === "ready" && this.#left === undefined && !this.#isAskedToEnd && !this.#hasExited;
    return serves ? this.#sharedCount() : 0;
  }

  /** Notes that it has reported to be ready, or with `isSign` false, that it is idle. */
  ready(isSign = true): void {
    if (this.#hasExited) return;
    if (isSign || this.#readiness === "starting") this.#instance.noteSign(isSign);
    if (this.#readiness === "starting") this.#readiness = "lacks-sockets";
    this.checkReady();
  }

  /** A process that replaces another is ready only when it also listens on as many sockets. */
  checkReady(): void {
    if (this.#readiness !== "lacks-sockets" || this.#hasExited) return;
    if (this.#sharedCount() < this.#instance.socketsNeeded()) return;
    this.#readiness = "ready";
    this.#listener.ready();
  }

  /** Makes it take no more connections. Resolves when it has none left, or has ended. */
  leave(): Promise<void> {
    this.#left ??= new Promise((resolve) => {
      this.#whenLeft = resolve;
      for (const { connection } of this.#listening()) connection.send({ kron: "leave" });
      if (this.#listening().length === 0) resolve();
    });
    return this.#left;
  }

  /** Asks the main process to end, or kills it. The others get their own time after that. */
  signal(how: "term" | "kill"): void {
    const mains = this.#mains();
    if (how === "term") {
      this.#isAskedToEnd = true;
      for (const { connection } of mains) connection.send({ kron: "end" });
      if (mains.length === 0) this.#child.kill("SIGTERM");
    } else if (this.#options.app.isCommand || !ownGroup.detached) this.killAll();
    else this.#child.kill("SIGKILL");
  }

  /** Kills it with all that it has started. */
  killAll(): void {
    for (const group of this.#groups()) signalGroup(group, "SIGKILL");
    if (!ownGroup.detached) signalTree(this.#child, "SIGKILL");
    this.#child.kill("SIGKILL");
  }

  /** For a process that has exited or was asked to end: resolves when nothing is left of it. */
  async endAll(): Promise<void> {
    if (this.#hasExited) this.signal("term");
    await this.#exited;
    await this.#ended;
  }

  /** Takes a connection of one of its threads. */
  accept(connection: AppPeer): AppPeerListener {
    const peer: Peer = { connection, isLoading: false, isListening: false };
    this.#peers.add(peer);
    return {
      message: (message) => this.#take(peer, message),
      closed: () => {
        this.#peers.delete(peer);
        this.#releaseSocket(peer, "ended");
        // The command may not end by itself, as with a tool that waits for changes.
        const wasLastMain = peer.pid !== undefined && peer.pid !== this.#child.pid && this.#mains().length === 0;
        if (wasLastMain && this.#isAskedToEnd)
          this.#options.clock.wakeAfter(commandEndMs, () => this.#child.kill("SIGTERM"), false);
      },
    };
  }

  #take(peer: Peer, message: AppMessage): void {
    switch (message.kron) {
      case "loading":
      case "up":
        peer.isLoading = message.kron === "loading";
        if (![...this.#peers].some(({ isLoading }) => isLoading)) this.ready(false);
        break;
      case "main":
        peer.pid = message.pid;
        break;
      case "signalled":
        this.#noteSignal(peer);
        break;
      case "bind":
        this.#bind(peer, message.binding);
        break;
      case "take":
        peer.connection.send({ kron: "socket" }, peer.shared?.socket);
        break;
      case "listening":
        peer.isListening = peer.shared !== undefined;
        if (peer.isListening && this.#left !== undefined) peer.connection.send({ kron: "leave" });
        if (message.isReady) this.ready();
        else this.checkReady();
        break;
      default:
        // A process that was asked to leave is followed by another.
        this.#releaseSocket(peer, this.#left === undefined ? "closed" : "ended");
    }
  }

  #noteSignal({ connection }: Peer): void {
    const { clock, isStopping } = this.#options;
    const pass = (): void => {
      if (this.#isAskedToEnd || !isStopping()) connection.send({ kron: "end" });
    };
    if (this.#isAskedToEnd) pass();
    else clock.wakeAfter(signalMs, pass, false);
  }

  #bind(peer: Peer, binding: Binding): void {
    // A second server of the same app on the same port must fail.
    const isTaken = [...this.#peers].some(({ shared }) => String(shared?.binding) === String(binding));
    const socket = isTaken ? undefined : this.#options.sockets.use(binding);
    if (socket === undefined) {
      peer.connection.close();
      return;
    }
    const address = {};
    socket.getsockname?.(address);
    peer.shared = { binding, socket };
    peer.connection.send({ kron: "bound", address });
  }

  #releaseSocket(peer: Peer, why: "closed" | "ended"): void {
    if (peer.shared !== undefined) this.#options.sockets.release(peer.shared.binding, why);
    peer.shared = undefined;
    peer.isListening = false;
    if (this.#listening().length === 0) this.#whenLeft();
  }

  #mains(): Peer[] {
    return [...this.#peers].filter(({ pid }) => pid !== undefined);
  }

  #listening(): Peer[] {
    return [...this.#peers].filter(({ isListening }) => isListening);
  }

  #sharedCount(): number {
    return this.#listening().filter(({ shared }) => shared !== undefined).length;
  }

  #groups(): number[] {
    return this.#child.pid === undefined ? [] : liveGroups(this.#child.pid, this.#mark);
  }

  async #noteExit(exit: ExitInfo): Promise<void> {
    this.#hasExited = true;
    this.#ended = this.#endOthers();
    // After a crash the next process starts at once. After a planned end it may need what the others still hold.
    // A command may also end before its main process.
    if (this.#isAskedToEnd || this.#mains().some(({ pid }) => pid !== this.#child.pid)) await this.#ended;
    const output = this.#lastOutput.toString("utf8");
    this.#listener.exited({ ...exit, isBlocked: blockedPattern.test(output) && !codeErrorPattern.test(output) });
  }

  /** Asks what the process has left behind to end, and kills it after the time that the process had. */
  async #endOthers(): Promise<void> {
    const { clock, app, instance, warn } = this.#options;
    const groups = this.#groups();
    const areGone = (): boolean => this.#groups().length === 0;
    for (const group of groups) signalGroup(group, "SIGTERM");
    if (groups.length > 0 && !(await poll(clock, app.policy.stopTimeoutMs, areGone))) {
      warn(`processes that app-${instance} has started did not end when asked, and are killed`);
      this.killAll();
      await poll(clock, killedMsMax, areGone);
    }
    this.#release();
    for (const { connection } of this.#peers) connection.close();
    this.#instance.gone();
  }

  #start({ variable: [markName, mark] }: Expected): ChildProcess {
    const { app, preload, channelPath, environment, dataDir, instance, output } = this.#options;
    const { key } = this;
    const nodeArgs = ["--require", preload.path(), ...app.nodeArgs];
    const parentPid = app.isCommand ? null : process.pid;
    const managerParentPid = app.isCommand && basename(app.script) !== "node" ? process.pid : null;
    const channel: ChannelSettings = {
      ...this.#instance.rule,
      path: channelPath,
      key,
      parentPid,
      managerParentPid,
      isPlain,
    };
    // Only a variable reaches the Node processes of a command. Node reads double quotes and backslashes in it.
    const nodeOptions = [
      environment.NODE_OPTIONS ?? "",
      ...nodeArgs.map((arg) => `"${arg.replace(/["\\]/g, "\\$&")}"`),
    ];
    const [program, ...args] = app.isCommand ? [app.script] : [process.execPath, ...nodeArgs, app.script];
    const words = [...args, ...app.args];
    // On Windows a package manager is a batch file, which only a shell can start.
    const shell = process.platform === "win32" && managerParentPid !== null;
    const child = spawn(
      shell ? [program, ...words.map((word) => `"${word}"`)].join(" ") : program,
      shell ? [] : words,
      {
        shell,
        cwd: app.workingDirectory,
        env: {
          ...environment,
          ...(app.isCommand && { NODE_OPTIONS: nodeOptions.join(" ").trim() }),
          PWD: app.workingDirectory,
          [channelVariable]: JSON.stringify(channel),
          [supervisionVariable]: JSON.stringify({ dataDir, instance, key }),
          [markName]: mark,
        },
        // A process group of its own: the whole group can be ended, and Ctrl-C reaches only the supervisor, which passes
        // it on.
        ...ownGroup,
        stdio: ["ignore", "pipe", "pipe", "ipc"],
      },
    );
    for (const name of ["stdout", "stderr"] as const) {
      const stream = child[name];
      // Missing when the process could not be started.
      if (!stream) continue;
      output(name, stream);
      stream.on("data", (bytes: Buffer) => {
        if (this.#readiness !== "ready")
          this.#lastOutput = Buffer.concat([this.#lastOutput, bytes]).subarray(-lastOutputBytes);
      });
    }
    return child;
  }
}

/** The file that Node loads into an app. A deployment may delete the release that Kron was started from; a copy is used then. */
export class Preload {
  readonly #original = fileURLToPath(new URL("./app-preload.cjs", import.meta.url));
  readonly #text = readFileSync(this.#original);
  #copy: string | undefined;

  path(): string {
    if (existsSync(this.#original)) return this.#original;
    try {
      if (this.#copy !== undefined && existsSync(this.#copy)) return this.#copy;
      this.#copy = join(mkdtempSync(join(tmpdir(), "kron-")), "app-preload.cjs");
      writeFileSync(this.#copy, this.#text);
      return this.#copy;
    } catch {
      // The app then fails at its start, and names the missing file.
      return this.#original;
    }
  }

  /** Removes the copy. */
  close(): void {
    if (this.#copy !== undefined) rmSync(dirname(this.#copy), { recursive: true, force: true });
  }
}
