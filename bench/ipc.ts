/**
 * Compares IPC calls with a raw echo over the same kind of socket.
 *
 * The server runs in its own process and returns each request's parameters. The baseline, "echo", is a process that writes back the same
 * frames without validating or decoding them, for a client that batches writes as ours does. Rounds are interleaved, and results are
 * medians of five.
 *
 * Usage: `node dist/bench/ipc.js [seconds]`
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { IpcClient } from "../src/ipc/client.ts";
import { FrameWriter } from "../src/ipc/frames.ts";
import { type IpcMethod, IpcServer } from "../src/ipc/server.ts";
import { FRAME_KIND } from "../src/journal/format/frame.ts";
import { systemClock, systemRandom } from "../src/system/system.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const inFlight = 256;
const rounds = 5;
const params = { id: "reports:daily", at: 1_763_911_503_123, payload: [1, "two", true] };
const clock = systemClock();
const ignore = (): void => undefined;

const methods: ReadonlyMap<string, IpcMethod> = new Map<string, IpcMethod>([
  ["echo", { kind: "unary", call: (value) => value }],
  ["later", { kind: "unary", call: async (value) => value }],
  [
    "link",
    {
      kind: "link",
      open(_params, link) {
        link.onMessages((messages) => {
          for (const message of messages) link.send(message);
        });
        return null;
      },
    },
  ],
]);

async function serve(directory: string): Promise<void> {
  const identity = { uuid: "bench", mode: "bench" };
  const logger = { debug: ignore, info: ignore, warn: ignore, error: console.error };
  await IpcServer.listen(directory, { methods, identity, clock, random: systemRandom(), logger });
}

async function echo(directory: string): Promise<void> {
  const server = createServer((socket) => {
    socket.on("error", ignore);
    socket.on("data", (bytes) => socket.write(bytes));
  });
  server.listen(join(directory, "echo.sock"));
  await once(server, "listening");
}

async function child(role: "serve" | "echo", directory: string): Promise<ChildProcess> {
  const childProcess = spawn(process.execPath, [fileURLToPath(import.meta.url), role, directory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(childProcess.stdout as NonNullable<typeof childProcess.stdout>, "data");
  return childProcess;
}

/** Returns requests per second, with `inFlight` callers each making calls back to back. */
async function pipelined(client: IpcClient, method: string, durationMs: number): Promise<number> {
  const endMs = performance.now() + durationMs;
  let responses = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() < endMs) {
      await client.call(method, params);
      responses += 1;
    }
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: inFlight }, caller));
  return (responses * 1_000) / (performance.now() - startMs);
}

async function measureSequential(call: () => Promise<unknown>, durationMs: number): Promise<number[]> {
  const latencies: number[] = [];
  const endMs = performance.now() + durationMs;
  while (performance.now() < endMs) {
    const startMs = performance.now();
    await call();
    latencies.push((performance.now() - startMs) * 1_000);
  }
  return latencies;
}

async function linkMessages(client: IpcClient, durationMs: number): Promise<number> {
  const { link } = await client.link("link");
  const startMs = performance.now();
  let messages = 0;
  return new Promise((resolve) => {
    link.onMessages((batch) => {
      messages += batch.length;
      if (performance.now() - startMs < durationMs) for (const message of batch) link.send(message);
      else {
        link.close();
        resolve((messages * 1_000) / (performance.now() - startMs));
      }
    });
    for (let index = 0; index < inFlight; index += 1) link.send(["run", index, params]);
  });
}

/** Builds a request frame the way the client does. */
function requestFrame(): Uint8Array {
  const writer = new FrameWriter();
  writer.frame(FRAME_KIND.request, 1, 0, ["echo", 30_000, params], 1 << 20);
  return new Uint8Array(writer.take() ?? new Uint8Array(0));
}

/**
 * The echo equivalent of `pipelined`. Keeps `count` frames in flight, resending the echoed ones at the end of each event loop iteration.
 */
function echoed(socket: Socket, frame: Uint8Array, count: number, durationMs: number): Promise<number> {
  const many = Buffer.concat(Array.from({ length: count }, () => frame));
  const startMs = performance.now();
  let bytes = 0;
  let echoedFrames = 0;
  let unsentFrames = 0;
  return new Promise((resolve) => {
    const send = (): void => {
      if (unsentFrames > 0) socket.write(many.subarray(0, unsentFrames * frame.length));
      unsentFrames = 0;
    };
    const onData = (chunk: Buffer): void => {
      bytes += chunk.length;
      const completeFrames = Math.floor(bytes / frame.length);
      if (unsentFrames === 0) setImmediate(send);
      unsentFrames += completeFrames - echoedFrames;
      echoedFrames = completeFrames;
      if (performance.now() - startMs < durationMs) return;
      unsentFrames = 0;
      socket.off("data", onData);
      resolve((echoedFrames * 1_000) / (performance.now() - startMs));
    };
    socket.on("data", onData);
    socket.write(many);
  });
}

function echoOnce(socket: Socket, frame: Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    let bytes = 0;
    const onData = (chunk: Buffer): void => {
      bytes += chunk.length;
      if (bytes < frame.length) return;
      socket.off("data", onData);
      resolve();
    };
    socket.on("data", onData);
    socket.write(frame);
  });
}

async function echoSocket(directory: string): Promise<Socket> {
  const socket = connect(join(directory, "echo.sock"));
  await once(socket, "connect");
  return socket;
}

async function measure(directory: string, durationMs: number): Promise<void> {
  const client = await IpcClient.connect(directory, { clock });
  const frame = requestFrame();
  const rates = { calls: [] as number[], later: [] as number[], echo: [] as number[], link: [] as number[] };
  const latencies = { calls: [] as number[], echo: [] as number[] };
  await pipelined(client, "echo", 500);
  for (let round = 0; round < rounds; round += 1) {
    // Use a new socket, so that frames still in flight from the last round aren't counted.
    const many = await echoSocket(directory);
    rates.echo.push(await echoed(many, frame, inFlight, durationMs));
    many.destroy();
    rates.calls.push(await pipelined(client, "echo", durationMs));
    rates.later.push(await pipelined(client, "later", durationMs));
    rates.link.push(await linkMessages(client, durationMs));
    const latencySocket = await echoSocket(directory);
    latencies.echo.push(...(await measureSequential(() => echoOnce(latencySocket, frame), durationMs)));
    latencySocket.destroy();
    latencies.calls.push(...(await measureSequential(() => client.call("echo", params), durationMs)));
  }
  const baseline = median(rates.echo);
  const row = (name: string, values: readonly number[]): string[] => [
    name,
    formatNumber(median(values)),
    `${formatNumber((100 * median(values)) / baseline)}%`,
  ];
  printTable(
    `Throughput with ${inFlight} in flight, ${frame.length} bytes per frame`,
    ["operation", "per second", "vs. echo"],
    [
      row("raw echo", rates.echo),
      row("calls, synchronous handler", rates.calls),
      row("calls, async handler", rates.later),
      row("link messages", rates.link),
    ],
  );
  const latencyRow = (name: string, values: readonly number[]): string[] => [
    name,
    ...[0.5, 0.99].map((fraction) => formatNumber(quantile(values, fraction))),
  ];
  printTable(
    "Latency of sequential calls, µs",
    ["operation", "p50", "p99"],
    [latencyRow("echo", latencies.echo), latencyRow("call", latencies.calls)],
  );
  await client.close();
}

const [first, second] = process.argv.slice(2);
if ((first === "serve" || first === "echo") && second !== undefined) {
  await (first === "serve" ? serve(second) : echo(second));
  console.log("ready");
} else {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const children = await Promise.all([child("serve", directory), child("echo", directory)]);
  try {
    await measure(directory, Number(first ?? 1) * 1_000);
  } finally {
    for (const childProcess of children) childProcess.kill();
    rmSync(directory, { recursive: true, force: true });
  }
}
