/**
 * Fuzzes IPC sessions. Each round mutates a valid transcript and feeds it to a session in random-sized chunks while the
 * clock advances. The session must not throw, end with anything but a `KronError`, exceed its memory limits, or send an
 * invalid frame. An unrelated session must still work afterward.
 */

import { ClientStream } from "../../src/ipc/client.ts";
import type { ClientSession, LinkExchange } from "../../src/ipc/client-session.ts";
import { defaultLimits } from "../../src/ipc/protocol.ts";
import type { IpcMethod } from "../../src/ipc/server.ts";
import type { Session } from "../../src/ipc/session.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { isKronError, KronError } from "../../src/primitives/errors.ts";
import { frame, framesIn, type ManualClock, newClient, newServer, openServer, sent } from "../ipc/session-rig.ts";
import type { Seeded } from "../support/seeded.ts";
import { mutate } from "./mutate.ts";
import { clientTranscript, serverTranscript } from "./transcripts.ts";

/** Memory limits for the sessions under test. */
const limits = {
  ...defaultLimits,
  maxInFlight: 12,
  maxWaits: 4,
  softMaxQueuedBytes: 4_096,
  maxQueuedBytes: 65_536,
  maxBufferedBytes: 4_096,
};
/** A session may overshoot its limit by one response or batch. */
const slackBytes = 8_192;
/** Far longer than any chunk should take, so only a runaway loop exceeds it. */
const maxChunkMs = 2_000;
const clientCallCount = 4;
const expectedErrors = new Set(["oops", "Failed to send a method's response"]);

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
      const pushItems = (): void => {
        for (let count = 0; count < 50 && stream.push(params); count += 1);
      };
      stream.onCredit(pushItems);
      pushItems();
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
export async function fuzzRound(random: Seeded): Promise<string> {
  const isServer = random.chance(0.6);
  const frames = isServer ? clientTranscript(random) : serverTranscript(clientCallCount, random);
  const mutations = mutate(frames, isServer ? 2 : 3, random);
  const reports: unknown[] = [];
  const rig = isServer ? newServer({ methods, limits, reports }) : startedClient();
  try {
    await play(rig.session, rig.time, Buffer.concat(frames), random);
    for (const report of reports) {
      if (!(report instanceof Error) || !(expectedErrors.has(report.message) || isKronError(report))) throw report;
    }
    await checkHealthy();
  } catch (error) {
    throw new FuzzFailure(`${isServer ? "server" : "client"} after ${mutations.join(", ")}: ${(error as Error).stack}`);
  }
  const outcome = rig.session.endError?.code ?? (rig.session.isEnded ? "closed" : "continues");
  return `${isServer ? "server" : "client"}: ${outcome}`;
}

async function play(session: Session, time: ManualClock, bytes: Uint8Array, random: Seeded): Promise<void> {
  const maxSize = random.pick([1, 7, 60, 400, 5_000, 1_000_000]);
  for (let offset = 0; offset < bytes.length;) {
    const size = random.int(1, maxSize);
    const startMs = performance.now();
    session.feed(bytes.subarray(offset, offset + size));
    const elapsedMs = performance.now() - startMs;
    if (elapsedMs > maxChunkMs) throw new Error(`${size} bytes took ${elapsedMs} ms`);
    offset += size;
    check(session, maxSize);
    if (random.chance(0.3)) await settle(session, random);
    if (random.chance(0.02)) {
      time.nowMs += random.pick([1, 1, 500, 500, 3_000, 40_000]);
      session.tick();
    }
    // Respect backpressure, as a real connection does.
    for (let turn = 0; turn < 1_000 && !session.isEnded && !session.wantsInput; turn += 1)
      await settle(session, random, 1);
  }
  if (random.chance(0.5)) session.lost();
  await settle(session, random, 1);
  check(session, maxSize);
}

/** Lets promises settle, and drains the session's output with the given probability. */
async function settle(session: Session, random: Seeded, probability = 0.7): Promise<void> {
  await Promise.resolve();
  if (!random.chance(probability)) return;
  const bytes = session.takeOutput();
  // Throws on an invalid frame.
  if (bytes !== undefined) framesIn(bytes);
  session.sent();
  session.resume();
}

function check(session: Session, chunkBytes: number): void {
  const { endError, queuedBytes, unreadBytes } = session;
  if (endError !== undefined && !isKronError(endError)) throw new Error(`Ended with ${String(endError)}`);
  if (endError?.code === "KRON_INTERNAL" && endError.message !== "oops") throw endError;
  if (queuedBytes > limits.maxQueuedBytes + slackBytes) throw new Error(`${queuedBytes} bytes queued`);
  if (unreadBytes > 16 * 1024 * 1024 + chunkBytes) throw new Error(`${unreadBytes} bytes unread`);
  const { inFlight } = session as Session & { readonly inFlight?: number };
  if (inFlight !== undefined && inFlight > limits.maxInFlight + limits.maxWaits)
    throw new Error(`${inFlight} requests in flight`);
}

/** Creates a client with calls, streams, and links already pending. */
function startedClient(): { session: ClientSession; time: ManualClock } {
  const rig = newClient({ limits });
  const { requests } = rig.session;
  const base = { params: null, window: 0, deadlineMs: 5_000, deadlineAtMs: 6_000, failed: () => undefined };
  const calls = Array.from({ length: clientCallCount });
  for (const _ of calls) requests.begin({ ...base, channel: 0, method: "c", seq: 0, onResponse: () => true });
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
      onResponse: () => {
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
  const [response] = sent(healthy.session);
  if (response?.kind !== FRAME_KIND.response || response.body[0] !== healthySeq)
    throw new Error("An unrelated session stopped responding");
}
