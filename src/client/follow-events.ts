/** Follows the server's event stream across lost connections. */

import type { IncomingMessage } from "node:http";
import type { ServerEvent } from "../contract/results/results.ts";
import { fromJson } from "../contract/schemas/json-codec.ts";
import { event } from "../contract/schemas/server-schemas.ts";
import { maxResultBytes } from "../core/model/payload.ts";
import { fromTaggedJson } from "../core/values/json.ts";
import type { Clock, Random } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { sleep } from "../system/waiting.ts";
import { Backoff, isTransientError } from "./http-errors.ts";
import type { HttpLink } from "./http-link.ts";

export interface FeedOptions {
  readonly random: Random;
  readonly deadlineMs: number;
  /** Abort it to end the stream. */
  readonly signal: AbortSignal;
}

interface Message {
  readonly id: string | undefined;
  /** Undefined if the server only sent its current position. */
  readonly data: string | undefined;
}

/** Treat the connection as lost after this long without data. The server sends a heartbeat every 15 seconds. */
const idleTimeoutMs = 60_000;
/** Room for an event with the largest result, even if every character is escaped. */
const maxMessageChars = 16 * maxResultBytes;

/**
 * Yields events, reconnecting as needed, until the signal is aborted or the consumer exits the loop. Throws if the
 * server rejects the request, or if something in between holds back the stream.
 */
export async function* followEvents(
  link: HttpLink,
  clock: Clock,
  { random, path, deadlineMs, signal }: FeedOptions & { readonly path: string },
): AsyncGenerator<ServerEvent, void, void> {
  const backoff = new Backoff(random);
  let lastEventId: string | undefined;
  while (!signal.aborted) {
    try {
      const request = { method: "GET", path, isRepeatable: true, isStream: true } as const;
      const { stream } = await link.exchange({ ...request, deadlineMs, signal, lastEventId });
      if (stream === undefined) throw silentStreamError();

      // The server opens every stream with its position.
      let isSilent = true;
      for await (const { id, data } of parseServerSentEvents(stream, { clock, signal, deadlineMs })) {
        isSilent = false;
        backoff.reset();
        lastEventId = id ?? lastEventId;
        if (data === undefined) continue;

        // The server leaves out the default tenant.
        const decoded = fromJson(event, fromTaggedJson(JSON.parse(data)));
        yield { ...decoded, tenant: decoded.tenant ?? null };
      }
      if (isSilent) throw silentStreamError();
    } catch (error) {
      if (signal.aborted) return;
      // Without a position, trying again would skip the events in between.
      if (lastEventId === undefined && isKronError(error, "KRON_REQUEST_TIMEOUT")) throw silentStreamError(error);
      if (isKronError(error) && !isTransientError(error)) throw error;
    }
    await sleep(clock, backoff.nextDelayMs(), signal);
  }
}

function silentStreamError(cause?: unknown): KronError {
  return new KronError("KRON_HTTP_FAILED", "The server's event stream didn't start", {
    cause,
    hint: "Check the server address. If there's a proxy in front of it, turn off its response buffering for /v1/events",
  });
}

/**
 * Parses the subset of server-sent events (WHATWG HTML, section 9.2) that Kron's server uses. Ends if nothing arrives
 * within `deadlineMs`.
 */
async function* parseServerSentEvents(
  stream: IncomingMessage,
  { clock, signal, deadlineMs }: Omit<FeedOptions, "random"> & { readonly clock: Clock },
): AsyncGenerator<Message> {
  let isEnded = false;
  const end = (): void => {
    isEnded = true;
    stream.destroy();
  };
  let cancelWait = clock.wakeAfter(deadlineMs, end, false);
  signal.addEventListener("abort", end);

  stream.setEncoding("utf8");
  let text = "";
  try {
    for await (const chunk of stream) {
      cancelWait();
      cancelWait = clock.wakeAfter(idleTimeoutMs, end, false);

      const blocks = (text + String(chunk)).split("\n\n");
      text = blocks.pop() ?? "";
      for (const block of blocks) {
        yield { id: fieldOf(block, "id"), data: fieldOf(block, "data") };
      }
      if (text.length > maxMessageChars) return;
    }
  } catch (error) {
    if (!isEnded) throw error;
  } finally {
    cancelWait();
    signal.removeEventListener("abort", end);
    end();
  }
}

function fieldOf(block: string, name: string): string | undefined {
  const line = block.split("\n").find((candidate) => candidate.startsWith(`${name}:`));
  return line?.slice(name.length + 1).trimStart();
}
