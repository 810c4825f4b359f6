/**
 * Fuzzes IPC sessions. Each round mutates a valid transcript and feeds it to a session in random-sized chunks while the clock advances. The
 * session must not throw, end with anything but a `KronError`, exceed its memory limits, or send an invalid frame. An unrelated session
 * must still work afterward.
 */

import { ClientStream } from "../../src/ipc/client.ts";
import type { ClientSession, LinkExchange } from "../../src/ipc/client-session.ts";
import { defaultLimits } from "../../src/ipc/protocol.ts";
import type { IpcMethod } from "../../src/ipc/server.ts";
import type { Session } from "../../src/ipc/session.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { isKronError, KronError } from "../../src/primitives/errors.ts";
import { frame, framesIn, type HandClock, newClient, newServer, openServer, sent } from "../ipc/session-rig.ts";
import type { Seeded } from "../support/seeded.ts";
import { mutate } from "./mutate.ts";
import { clientTranscript, serverTranscript } from "./transcripts.ts";

/** Memory limits for the sessions under test. */
const limits = {
  ...defaultLimits,
  inFlightMax: 16,
  queuedBytesSoft: 4_096,
  queuedBytesMax: 65_536,
  keptBytesMax: 4_096,
};
/** A session may overshoot its limit by one response or batch. */
const slackBytes = 8_192;
/** Far longer than any chunk should take, so only a runaway loop exceeds it. */
const pieceMsMax = 2_000;
const callsOfClient = 4;
const foreseen = new Set(["oops", "Failed to send a method's response"]);

const never = new Promise<never>(() => undefined);
const methods: Readonly<Record<string, IpcMethod>> = {
  echo: { kind: "unary", call: (params) => params },
  later: { kind: "unary", call: async (params) => params },
  never: { kind: "unary", call: () => never },
  fail: {
    kind: "unary",
    call() {
      throw new KronError("KRON_CONFLICT", "No", { details: { a: 1 } });
    },
  },
  crash: { kind: "unary", call: () => Promise.reject(new TypeError("oops")) },
  ticks: {
    kind: "stream",
    open(params, stream) {
      const more = (): void => {
        for (let count = 0; count < 50 && stream.push(params); count += 1);
      };
      stream.onCredit(more);
      more();
    },
  },
  mute: { kind: "stream", open: (_params, stream) => stream.ready().then(() => stream.end()) },
  talk: {
    kind: "link",
    open(params, link) {
      link.onMessages((messages) => {
        for (const message of messages) link.send(message);
      });
      return params;
    },
  },
  refuse: { kind: "link", open: () => Promise.reject(new KronError("KRON_CONFLICT", "No")) },
};

/** Describes the mutations and the failure they caused. */
export class FuzzFailure extends Error {}

/** Runs one round and returns a label for how the session ended. Throws a `FuzzFailure` if it finds a bug. */
export async function fuzzRound(chance: Seeded): Promise<string> {
  const isServer = chance.chance(0.6);
  const frames = isServer ? clientTranscript(chance) : serverTranscript(callsOfClient, chance);
  const done = mutate(frames, isServer ? 2 : 3, chance);
  const reports: unknown[] = [];
  const rig = isServer ? newServer({ methods, limits, reports }) : startedClient();
  try {
    await play(rig.session, rig.time, Buffer.concat(frames), chance);
    for (const report of reports) {
      if (!(report instanceof Error) || !(foreseen.has(report.message) || isKronError(report))) throw report;
    }
    await checkHealthy();
  } catch (error) {
    throw new FuzzFailure(`${isServer ? "server" : "client"} after ${done.join(", ")}: ${(error as Error).stack}`);
  }
  const how = rig.session.endError?.code ?? (rig.session.isEnded ? "closed" : "continues");
  return `${isServer ? "server" : "client"}: ${how}`;
}

async function play(session: Session, time: HandClock, bytes: Uint8Array, chance: Seeded): Promise<void> {
  const sizeMax = chance.pick([1, 7, 60, 400, 5_000, 1_000_000]);
  for (let at = 0; at < bytes.length; ) {
    const size = chance.int(1, sizeMax);
    const startMs = performance.now();
    session.feed(bytes.subarray(at, at + size));
    const tookMs = performance.now() - startMs;
    if (tookMs > pieceMsMax) throw new Error(`${size} bytes took ${tookMs} ms`);
    at += size;
    check(session, sizeMax);
    if (chance.chance(0.3)) await settle(session, chance);
    if (chance.chance(0.02)) {
      time.nowMs += chance.pick([1, 1, 500, 500, 3_000, 40_000]);
      session.tick();
    }
    // Respect backpressure, as a real connection does.
    for (let turn = 0; turn < 1_000 && !session.isEnded && !session.wantsInput; turn += 1)
      await settle(session, chance, 1);
  }
  if (chance.chance(0.5)) session.lost();
  await settle(session, chance, 1);
  check(session, sizeMax);
}

/** Lets promises settle, and drains the session's output with the given probability. */
async function settle(session: Session, chance: Seeded, probability = 0.7): Promise<void> {
  await Promise.resolve();
  if (!chance.chance(probability)) return;
  const bytes = session.takeOutput();
  // Throws on an invalid frame.
  if (bytes !== undefined) framesIn(bytes);
  session.sent();
  session.resume();
}

function check(session: Session, pieceBytes: number): void {
  const { endError, queuedBytes, unreadBytes } = session;
  if (endError !== undefined && !isKronError(endError)) throw new Error(`Ended with ${String(endError)}`);
  if (endError?.code === "KRON_INTERNAL" && endError.message !== "oops") throw endError;
  if (queuedBytes > limits.queuedBytesMax + slackBytes) throw new Error(`${queuedBytes} bytes queued`);
  if (unreadBytes > 16 * 1024 * 1024 + pieceBytes) throw new Error(`${unreadBytes} bytes unread`);
  const { inFlight } = session as Session & { readonly inFlight?: number };
  if (inFlight !== undefined && inFlight > limits.inFlightMax) throw new Error(`${inFlight} requests in flight`);
}

/** Creates a client with calls, streams, and links already pending. */
function startedClient(): { session: ClientSession; time: HandClock } {
  const rig = newClient({ limits });
  const { requests } = rig.session;
  const base = { params: null, window: 0, deadlineMs: 5_000, deadlineAtMs: 6_000, failed: () => undefined };
  const calls = Array.from({ length: callsOfClient });
  for (const _ of calls) requests.begin({ ...base, channel: 0, method: "c", seq: 0, answered: () => true });
  for (const _ of calls) {
    const stream = new ClientStream(requests, { method: "s", params: null, window: 8 }, () => undefined);
    requests.begin(stream);
    const read = (): void =>
      void stream.next().then(
        ({ done }) => done || read(),
        () => undefined,
      );
    read();
  }
  for (const _ of calls) {
    const exchange: LinkExchange = {
      ...base,
      channel: 2,
      method: "l",
      seq: 0,
      link: undefined,
      answered: () => {
        exchange.link?.onMessages((messages) => exchange.link?.send(messages[0] ?? []));
        return false;
      },
    };
    requests.begin(exchange);
  }
  return rig;
}

const healthy = openServer({ methods });
let healthySeq = 0;

/** Checks that an unrelated session still responds. */
async function checkHealthy(): Promise<void> {
  healthySeq += 1;
  healthy.session.feed(frame(FRAME_KIND.request, ["later", 0, healthySeq], { seq: healthySeq }));
  for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
  const [answer] = sent(healthy.session);
  if (answer?.kind !== FRAME_KIND.response || answer.body[0] !== healthySeq)
    throw new Error("An unrelated session stopped responding");
}
