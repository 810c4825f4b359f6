/**
 * The first part of a shutdown. No run begins in this process, and all calls still work. The drain waits for everything that may make a
 * call: runs, then the requests that web servers are answering. At last it waits for the answers to open calls.
 */

import type { Clock, Logger } from "../ports.ts";
import { listeningServers, openRequests } from "../system/net/http-activity.ts";
import { nextTurn, systemClock } from "../system/system.ts";
import { pause, within, withRealTime } from "../system/waiting.ts";
import type { Runtime } from "./runtime.ts";

/** The parts that a drain needs. */
export interface DrainParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly calls: OpenCalls;
  /** Whether the application is going to close its web servers. Then new requests count too, until it has closed one. */
  readonly awaitsServers: () => boolean;
}

const checkMs = 10;
/** Time for open calls. They take longer only if the disk or another process does not answer. */
const callsMsMax = 2_000;

/** Drains `runtime` for up to `timeoutMs`. Resolves with the milliseconds that are left. Never rejects. */
export async function drain(runtime: Pick<Runtime, "drain">, timeoutMs: number, parts: DrainParts): Promise<number> {
  const { logger, calls, awaitsServers } = parts;
  const clock = withRealTime(parts.clock);
  const endMs = clock.monotonicMs() + timeoutMs;
  const leftMs = (): number => Math.max(0, endMs - clock.monotonicMs());
  const waitWhile = async (isBusy: () => boolean): Promise<void> => {
    while (leftMs() > 0 && isBusy()) await pause(systemClock(), checkMs);
  };
  const servers = listeningServers();
  await within(clock, runtime.drain(), timeoutMs);
  await waitWhile(() => awaitsServers() && servers.length > 0 && servers.every(({ listening }) => listening));
  // A server that still listens may never be without a request, so its later ones do not count.
  const known = new Set(openRequests().map(({ response }) => response));
  const awaited = () => openRequests().filter(({ response, server }) => known.has(response) || !server.listening);
  await waitWhile(() => awaited().length > 0);
  const requests = awaited().length;
  if (requests > 0) {
    logger.warn({ requests }, "The shutdown waits no longer for open HTTP requests; their calls of Kron are refused");
  }
  await within(systemClock(), calls.whenNone(), callsMsMax);
  return leftMs();
}

/** Counts the calls of a runtime that wait for their answer. */
export class OpenCalls {
  #count = 0;
  #onNone: (() => void) | undefined;

  begin(): void {
    this.#count += 1;
  }

  end(): void {
    this.#count -= 1;
    if (this.#count === 0) this.#onNone?.();
  }

  /** Resolves when no call is open, and the last answer has led to no further call. Call it only once. */
  async whenNone(): Promise<void> {
    await nextTurn();
    while (this.#count > 0) {
      await new Promise<void>((resolve) => {
        this.#onNone = resolve;
      });
      await nextTurn();
    }
  }
}
