/** Decides when an app that has lost its leader tries again, and when a supervised one gives up. */

import type { CancelWait, Clock, Logger } from "../../ports.ts";

export interface ReconnectorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isSupervised: boolean;
  /** Whether to make the first try almost immediately, because no runs can start until there's a new leader. */
  readonly isUrgent?: boolean;
  /** Whether waiting keeps the process alive. */
  readonly keepAlive: boolean;
  /** Rejects if it should be retried. */
  readonly connect: () => Promise<void>;
  /** Exits this process, because its supervisor is gone. */
  readonly exit: () => void;
}

/** How long a supervised process tries to reconnect before it exits. */
const orphanTimeoutMs = 4_000;
/** Enough time for the OS to close a killed process's files and ports. */
const urgentDelayMs = 5;
const minDelayMs = 100;
const maxDelayMs = 5_000;

/** Retries with backoff until it connects or is stopped. */
export class Reconnector {
  readonly #options: ReconnectorOptions;
  readonly #cancelExit: CancelWait | undefined;
  #cancelWait: CancelWait | undefined;
  readonly #sinceMs: number;
  #isStopped = false;

  constructor(options: ReconnectorOptions) {
    this.#options = options;
    this.#sinceMs = options.clock.monotonicMs();
    if (options.isSupervised) this.#cancelExit = options.clock.wakeAfter(orphanTimeoutMs, () => this.#exit());
    this.#wait(options.isUrgent === true ? urgentDelayMs : minDelayMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelWait?.();
    this.#cancelExit?.();
  }

  #wait(shortestMs = minDelayMs): void {
    if (this.#isStopped) return;
    const { clock, keepAlive } = this.#options;
    const delayMs = Math.min(maxDelayMs, Math.max(shortestMs, (clock.monotonicMs() - this.#sinceMs) / 4));
    this.#cancelWait = clock.wakeAfter(delayMs, () => void this.#try(), keepAlive);
  }

  async #try(): Promise<void> {
    const { logger, connect } = this.#options;
    try {
      await connect();
      this.stop();
    } catch (error) {
      logger.debug({ err: error }, "The leader is still unreachable");
      this.#wait();
    }
  }

  #exit(): void {
    this.#options.logger.error({}, "Exiting because the supervisor is gone");
    this.stop();
    this.#options.exit();
  }
}
