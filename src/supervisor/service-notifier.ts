/**
 * Reports the state of the service to systemd: ready, reloading, stopping, alive. Without `NOTIFY_SOCKET` it does
 * nothing.
 *
 * Messages are sent by the command `systemd-notify`, as Node cannot open a datagram socket of the family AF_UNIX. Run
 * by root, it sends in the name of its parent, so `NotifyAccess=main` is enough. For other users the unit needs
 * `NotifyAccess=all`, which also lets jobs send messages for the service. Jobs run as the same user and could end the
 * service anyway.
 *
 * The variables are removed from the environment, so that no job uses the socket by accident.
 */

import { execFile } from "node:child_process";
import type { CancelWait, Clock, Logger } from "../ports.ts";
import { machineMonotonicUs, waitMsMax } from "../system/system.ts";

/** Sends one message of `NAME=value` lines to the socket at `address`. Rejects when systemd did not receive it. */
export type SendNotice = (address: string, lines: readonly string[]) => Promise<void>;

/** What a notifier needs. */
export interface NotifierParts {
  /** The environment. The variables of systemd are removed from it. */
  readonly environment: Record<string, string | undefined>;
  readonly pid: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Sends messages; default: `systemd-notify`. */
  readonly send?: SendNotice;
}

const waitingMax = 16;
const sendMsMax = 10_000;

/** Sends with the command `systemd-notify`, which ends when systemd has read the message. */
export const sendNotice: SendNotice = (address, lines) => {
  const env = { PATH: process.env.PATH, NOTIFY_SOCKET: address };
  return new Promise((resolve, reject) => {
    execFile("systemd-notify", lines, { env, timeout: sendMsMax }, (error) => {
      if (error === null) resolve();
      else reject(error);
    });
  });
};

/** Sends messages to systemd, if it started the service. */
export class ServiceNotifier {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #address: string;
  readonly #sendNotice: SendNotice;
  readonly #watchdogMs: number;
  /** Messages that wait while another is sent, so that they arrive in order. */
  readonly #waiting: (readonly string[])[] = [];
  #isSending = false;
  #isFailing = false;
  #cancelWatchdog: CancelWait | undefined;
  #status = "";

  constructor({ environment, pid, clock, logger, send = sendNotice }: NotifierParts) {
    this.#clock = clock;
    this.#logger = logger;
    this.#sendNotice = send;
    const { NOTIFY_SOCKET: address = "", WATCHDOG_USEC: watchdogUs, WATCHDOG_PID: watchdogPid } = environment;
    for (const name of ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"]) delete environment[name];
    this.#address = address;
    const isOurs = watchdogPid === undefined || watchdogPid === String(pid);
    const us = /^[1-9]\d{0,15}$/.test(watchdogUs ?? "") && isOurs ? Number(watchdogUs) : 0;
    // Half of the timeout, as sd_watchdog_enabled(3) advises.
    this.#watchdogMs = address === "" ? 0 : Math.min(waitMsMax, Math.floor(us / 2_000));
  }

  /** Whether systemd expects messages. */
  get isOn(): boolean {
    return this.#address !== "";
  }

  /** The service is ready, after its start or a reload. */
  ready(status: string): void {
    this.#status = status;
    this.#send("READY=1", `STATUS=${oneLine(status)}`);
  }

  /** A reload begins; `ready` ends it. */
  reloading(): void {
    this.#send("RELOADING=1", `MONOTONIC_USEC=${machineMonotonicUs()}`);
  }

  stopping(status: string): void {
    this.#status = status;
    this.#send("STOPPING=1", `STATUS=${oneLine(status)}`);
  }

  /** A text about what the service is doing. Sent only when it has changed. */
  status(status: string): void {
    if (status === this.#status) return;
    this.#status = status;
    this.#send(`STATUS=${oneLine(status)}`);
  }

  /** Sends keep-alive messages while `isAlive` returns true, if systemd asks for them. */
  watch(isAlive: () => boolean): void {
    if (this.#watchdogMs < 1 || this.#cancelWatchdog !== undefined) return;
    const tick = (): void => {
      // One that waits is enough. More of them would push other messages out of the queue.
      const isWaiting = this.#waiting.some(([line]) => line === "WATCHDOG=1");
      if (isAlive() && !isWaiting) this.#send("WATCHDOG=1");
      this.#cancelWatchdog = this.#clock.wakeAfter(this.#watchdogMs, tick, false);
    };
    tick();
  }

  /** Ends the keep-alive messages. Waiting messages are still sent. */
  close(): void {
    this.#cancelWatchdog?.();
  }

  #send(...lines: readonly string[]): void {
    if (!this.isOn) return;
    if (this.#waiting.length >= waitingMax) this.#waiting.shift();
    this.#waiting.push(lines);
    if (!this.#isSending) void this.#flush();
  }

  async #flush(): Promise<void> {
    this.#isSending = true;
    for (let lines = this.#waiting.shift(); lines !== undefined; lines = this.#waiting.shift()) {
      try {
        await this.#sendNotice(this.#address, lines);
        this.#isFailing = false;
      } catch (error) {
        if (!this.#isFailing) this.#logger.warn({ err: error }, "Messages to systemd fail");
        this.#isFailing = true;
      }
    }
    this.#isSending = false;
  }
}

/** A line feed would start another assignment. */
function oneLine(text: string): string {
  return text.replace(/\s+/g, " ");
}
