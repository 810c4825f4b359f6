/**
 * Sends random unauthenticated, pipelined requests to the ports of real `kron` processes. A process must not crash,
 * stall, outgrow a small heap, emit a warning, respond with 500, reveal a payload, or keep an abandoned connection
 * open.
 */

import { strict as assert } from "node:assert";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { routes } from "../../src/contract/routes.ts";
import { httpLimits } from "../../src/server/http/http-limits.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { send } from "../server/http/http-rig.ts";
import type { Seeded } from "../support/seeded.ts";

const roundLimitMs = 15_000;
const heapLimitMb = 96;
const token = "0123456789abcdef0123456789abcdef";
const secret = "only-for-token-holders";
/** The server must have closed an abandoned connection after this long. */
const abandonedLimitMs = httpLimits.unauthenticated.timeoutMs * 1.5;
/** Allows for connections that we've closed but the server hasn't noticed yet. */
const connectionSlack = 10;

type PortName = "http" | "https" | "metrics" | "ui" | "raft";
type CloseMode = "half-close" | "reset" | "abandon";

/** The processes under test. */
export class HttpFuzzer {
  readonly #processes: readonly KronProcess[];
  readonly #ports: Readonly<Record<PortName, number>>;
  /** Connections to the HTTP port that we neither read nor close, oldest first. */
  readonly #abandoned: { readonly socket: Socket; readonly sinceMs: number }[] = [];

  private constructor(processes: readonly KronProcess[], ports: Readonly<Record<PortName, number>>) {
    this.#processes = processes;
    this.#ports = ports;
  }

  static async start(): Promise<HttpFuzzer> {
    const [http, https, metrics, ui, raft] = [
      await freePort(),
      await freePort(),
      await freePort(),
      await freePort(),
      await freePort(),
    ];
    const env = { NODE_OPTIONS: `--max-old-space-size=${heapLimitMb}`, KRON_CLUSTER_TOKEN: token };
    const run = (dataDir: string, ...args: string[]) => new KronProcess([...args, "--data-dir", dataDir], { env });
    const at = (port: number): string => `127.0.0.1:${port}`;
    const pem = (name: string): string => repositoryPath(`test/data/tls/${name}.pem`);
    const dataDir = scratchDirectory();
    const servers = [
      run(dataDir, "server", "start", "--http", at(http), "--metrics", at(metrics), "--raft", at(raft)),
      run(
        scratchDirectory(),
        "server",
        "start",
        "--http",
        at(https),
        "--tls-cert",
        pem("server"),
        "--tls-key",
        pem("server.key"),
      ),
    ];
    for (const server of servers) await server.waitForStdout(/(\n)/);
    const body = { task: "task", every: "1d", payload: secret };
    await until(
      async () => (await send(http, "PUT", "/v1/timers/a", { token, body })).status === 200,
      "the server is ready",
    );
    const dashboard = run(dataDir, "ui", "--port", String(ui));
    await dashboard.waitForStdout(/(\n)/);
    return new HttpFuzzer([...servers, dashboard], { http, https, metrics, ui, raft });
  }

  /** Runs one round on a single connection and resolves with a label for its outcome. Rejects if it finds a bug. */
  async round(random: Seeded): Promise<string> {
    const name = random.pick<PortName>(["http", "http", "http", "https", "https", "metrics", "ui", "ui", "raft"]);
    const closeMode = random.pick<CloseMode>([
      "half-close",
      "half-close",
      "reset",
      name === "http" ? "abandon" : "reset",
    ]);
    const bursts = Array.from({ length: random.int(1, 4) }, () => randomBurst(random, name));
    const finished = new AbortController();
    const stalled = sleep(roundLimitMs, undefined, { signal: finished.signal }).then(() =>
      assert.fail(`No result after ${roundLimitMs} ms`),
    );
    try {
      const received = await Promise.race([this.#sendAndCheck(name, bursts, closeMode), stalled]);
      return `${name}: ${/^HTTP\/1\.1 (\d+)/.exec(received)?.[1] ?? "no response"}`;
    } catch (cause) {
      const sent = bursts.map((burst) => JSON.stringify(burst.slice(0, 600))).join("\n");
      const logs = this.#processes.map(({ stderr }) => stderr.slice(-1_500)).join("\n");
      throw new Error(`${name}, ${closeMode}: ${String(cause)}\nSent:\n${sent}\nLogs:\n${logs}`);
    } finally {
      finished.abort();
    }
  }

  async close(): Promise<void> {
    for (const { socket } of this.#abandoned) socket.destroy();
    for (const { child } of this.#processes) child.kill("SIGKILL");
    for (const process of this.#processes) await process.exited();
  }

  async #sendAndCheck(name: PortName, bursts: readonly string[], closeMode: CloseMode): Promise<string> {
    const received = await this.#send(name, bursts, closeMode);
    assert.doesNotMatch(received, /HTTP\/1\.1 500 /);
    assert.ok(!received.includes(secret), "A response contains a payload");
    // A process that is stuck or has crashed fails this request.
    const probe = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    if (name !== "raft") assert.match(await this.#send(name, [probe], "await-response"), /^HTTP\/1\.1 [24]/);
    for (const { child, stderr } of this.#processes) {
      assert.strictEqual(child.exitCode ?? child.signalCode, null, "A process has exited");
      assert.doesNotMatch(stderr, /\(node:\d+\)|\bERR_[A-Z_]+/);
    }
    await this.#checkAbandoned();
    return received;
  }

  async #send(name: PortName, bursts: readonly string[], closeMode: CloseMode | "await-response"): Promise<string> {
    const tcp = connect({ host: "127.0.0.1", port: this.#ports[name], allowHalfOpen: closeMode === "abandon" });
    await once(tcp, "connect");
    const socket = name === "https" ? connectTls({ socket: tcp, rejectUnauthorized: false }) : tcp;
    if (socket !== tcp) await once(socket, "secureConnect");
    const closed = new Promise((resolve) => socket.on("error", () => undefined).once("close", resolve));
    let received = "";
    let onData = (): void => undefined;
    if (closeMode !== "abandon") {
      socket.setEncoding("latin1").on("data", (text: string) => {
        received += text;
        onData();
      });
    }
    for (const burst of bursts) {
      const responded = new Promise<void>((resolve) => {
        onData = resolve;
      });
      socket.write(burst, "latin1");
      // An incomplete request gets no response.
      await Promise.race([responded, closed, ...(closeMode === "await-response" ? [] : [sleep(20)])]);
    }
    if (closeMode === "abandon") this.#abandoned.push({ socket, sinceMs: performance.now() });
    else if (closeMode === "half-close") await Promise.all([socket.end(), closed]);
    else if (socket === tcp && !tcp.destroyed && !tcp.writableEnded) tcp.resetAndDestroy();
    else socket.destroy();
    return received;
  }

  async #checkAbandoned(): Promise<void> {
    const ageMs = ({ sinceMs }: { readonly sinceMs: number }): number => performance.now() - sinceMs;
    while (this.#abandoned[0] !== undefined && ageMs(this.#abandoned[0]) > 2 * abandonedLimitMs)
      this.#abandoned.shift()?.socket.destroy();
    const allowed =
      this.#abandoned.filter((connection) => ageMs(connection) < abandonedLimitMs).length + connectionSlack;
    const { text } = await send(this.#ports.http, "GET", "/metrics?max_timers=0", { token });
    const open = Number(/^kron_http_connections (\d+)/m.exec(text)?.[1]);
    assert.ok(open <= allowed, `${open} connections are open, but at most ${allowed} should be`);
  }
}

const apiLines = Object.values(routes).map(({ method, path }) => `${method} ${path.replace(/:\w+/g, "a")}`);
const dashboardLines = [
  "GET ",
  "GET ?file=kron.js",
  "HEAD ?file=kron.css",
  "POST ?login",
  "POST ?session",
  "POST ?pulse",
  "POST ?call=timer.get",
];
const unusualLines = [
  ...[
    "GET /v1/attach",
    "CONNECT localhost:80",
    "OPTIONS *",
    "PRI *",
    "GET http://evil.test/v1/timers",
    "GET //",
    "GET /%",
    "GET /%ff%00",
  ],
  ...[
    "GET /v1/timers/a b",
    "GET /v1/attach?a b",
    "GET /v1/timers/\xc3\xa9",
    "GET /metrics?max_timers=1e99",
    "GET /healthz?__proto__=1&a[]=2",
  ],
];
const headerSets = [
  "Connection: Upgrade\r\nUpgrade: h2c",
  "Connection: Upgrade\r\nUpgrade: kron",
  "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__",
  ...[
    "Connection: close",
    "Connection: keep-alive",
    "Expect: 100-continue",
    "Expect: nothing",
    "Accept-Encoding: gzip",
  ],
  ...[
    "Authorization: Bearer wrong",
    "Authorization: Bearer ",
    "Authorization: Basic \xff",
    "Origin: null",
    "Host: evil.test",
  ],
  ...[
    "Content-Length: 1",
    "Content-Length: 99999999999",
    "Transfer-Encoding: gzip, chunked",
    "Last-Event-ID: -1",
    "Trailer: a",
  ],
];
/** Repeated to fill a body or a header. Each is a worst case for some parser. */
const fillers = ['\\"', "[", '{"a":', "1", " ", "\\", "{},", "\xff", "a="];

/** Several requests back to back. They're sometimes repeated many times, because leaks only show up at volume. */
function randomBurst(random: Seeded, name: PortName): string {
  const requests = Array.from({ length: random.pick([1, 1, 2, 3, 6]) }, () => randomRequest(random, name)).join("");
  const burst = requests.length < 2_000 && random.chance(0.15) ? requests.repeat(random.int(2, 200)) : requests;
  if (!random.chance(0.15)) return burst;
  const at = random.int(0, burst.length - 1);
  return (
    burst.slice(0, at) +
    random.pick(["", `${String.fromCharCode(random.int(0, 255))}${burst.slice(at + 1)}`, `\r\n${burst}`])
  );
}

function randomRequest(random: Seeded, name: PortName): string {
  const dashboardLine = random.pick(dashboardLines).replace(" ", name === "ui" ? " /" : " /ui");
  const typicalLine = name === "ui" ? dashboardLine : name === "metrics" ? "GET /metrics" : "GET /healthz";
  const line = random.pick([
    typicalLine,
    typicalLine,
    typicalLine,
    dashboardLine,
    random.pick(apiLines),
    random.pick(unusualLines),
  ]);
  const headers = [
    "Host: localhost",
    "X-Kron: 1",
    ...Array.from({ length: random.pick([0, 0, 1, 1, 2]) }, () => random.pick(headerSets)),
  ];
  if (random.chance(0.03))
    headers.push(
      `${random.pick(["Origin", "Authorization", "Content-Type"])}: ${random.pick(fillers).repeat(random.int(1, 5_000))}`,
    );
  const head = `${line} HTTP/${random.chance(0.05) ? "1.0" : "1.1"}\r\n${headers.join("\r\n")}\r\n`;
  if (/^(GET|HEAD)/.test(line) && random.chance(0.95)) return `${head}\r\n`;
  const body =
    random.pick(['{"id":"a"}', '1234567890123456"', ""]) +
    random.pick(fillers).repeat(random.pick([0, 0, 100, 200_000]));
  const framing = random.chance(0.3)
    ? `Transfer-Encoding: chunked\r\n\r\n${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`
    : `Content-Length: ${body.length}\r\n\r\n${body}`;
  return `${head}Content-Type: application/json\r\n${framing}`;
}
