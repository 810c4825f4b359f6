/**
 * The first phase of a graceful shutdown. No new runs start in this process, but calls still work. The drain waits for
 * everything that might make a call: first the runs, then in-flight HTTP requests, and finally the calls themselves.
 */

import type { Runtime } from "../attach/runtime.ts";
import type { Clock, Logger } from "../ports.ts";
import type { AdmissionQueue } from "../primitives/admission-queue.ts";
import { listeningServers, openRequests } from "../system/net/http-activity.ts";
import { systemClock, yieldToEventLoop } from "../system/system.ts";
import { resolvesWithin, sleep, withRealTime } from "../system/waiting.ts";

export interface DrainDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly calls: InFlightCalls;
  readonly admission: AdmissionQueue;
  /** Whether the app is going to close its web servers. If so, the drain continues until it has closed one of them. */
  readonly isAppClosingServers: () => boolean;
}

const pollIntervalMs = 10;
/** How long to wait for in-flight calls. They only take longer if the disk or another process is unresponsive. */
const callsTimeoutMs = 2_000;

/** Drains `runtime` for up to `timeoutMs`, and resolves to the milliseconds remaining. Never rejects. */
export async function drain(runtime: Pick<Runtime, "drain">, timeoutMs: number, deps: DrainDeps): Promise<number> {
  const { logger, isAppClosingServers } = deps;
  const clock = withRealTime(deps.clock);
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const remainingMs = (): number => Math.max(0, deadlineMs - clock.monotonicMs());
  const waitWhile = async (isBusy: () => boolean): Promise<void> => {
    while (remainingMs() > 0 && isBusy()) await sleep(systemClock(), pollIntervalMs);
  };

  const servers = listeningServers();
  await resolvesWithin(clock, runtime.drain(), timeoutMs);
  await waitWhile(() => isAppClosingServers() && servers.length > 0 && servers.every(({ listening }) => listening));

  // A server that's still listening may never be idle, so we ignore requests that reach it from now on.
  const initialResponses = new Set(openRequests().map(({ response }) => response));
  const pendingRequests = () =>
    openRequests().filter(({ response, server }) => initialResponses.has(response) || !server.listening);
  await waitWhile(() => pendingRequests().length > 0);

  const requests = pendingRequests().length;
  if (requests > 0) {
    logger.warn(
      { requests },
      "Shutting down with HTTP requests still in flight. Any calls they make to Kron will be rejected",
    );
  }

  await resolvesWithin(systemClock(), waitForCalls(deps), callsTimeoutMs);
  return remainingMs();
}

async function waitForCalls({ admission, calls }: DrainDeps): Promise<void> {
  do {
    await admission.settled();
    await calls.whenIdle();
  } while (!admission.isIdle);
}

export class InFlightCalls {
  #count = 0;
  #onIdle: (() => void) | undefined;

  begin(): void {
    this.#count += 1;
  }

  end(): void {
    this.#count -= 1;
    if (this.#count === 0) this.#onIdle?.();
  }

  /**
   * Resolves once no calls are in flight and the last response hasn't triggered another. Only one caller may wait at a
   * time.
   */
  async whenIdle(): Promise<void> {
    await yieldToEventLoop();
    while (this.#count > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
      await yieldToEventLoop();
    }
  }
}
