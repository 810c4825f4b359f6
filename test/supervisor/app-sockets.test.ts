import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import type { Binding } from "../../src/supervisor/app-channel.ts";
import { AppSockets } from "../../src/supervisor/app-sockets.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("app sockets");

let clock: VirtualClock;
let sockets: AppSockets;
let directory: string;
let isStarting: boolean;

const unix = (name: string): Binding => [join(directory, name), -1, -1, 0];
const tcp = (port: number, address = "127.0.0.1"): Binding => [address, port, 4, 0];

test.beforeEach(() => {
  clock = new VirtualClock();
  sockets = new AppSockets(clock, () => isStarting);
  directory = mkdtempSync(join(tmpdir(), "kron-"));
  isStarting = false;
});

test.afterEach(() => {
  sockets.close();
  rmSync(directory, { recursive: true });
});

test("binding another address keeps a socket that's waiting for the next process", async () => {
  for (const [waiting, other] of [
    [tcp(await freePort()), tcp(await freePort())],
    [unix("a"), unix("b")],
  ] as const) {
    const socket = sockets.acquire(waiting);
    ok(socket);
    sockets.release(waiting, "ended");
    sockets.acquire(other);
    is(sockets.acquire(waiting), socket);
  }
});

test("binding a port with other options closes its socket only if that's unused", async () => {
  const port = await freePort();
  const socket = sockets.acquire(tcp(port));
  sockets.acquire(tcp(port, "0.0.0.0"));
  sockets.release(tcp(port, "0.0.0.0"), "closed");
  is(sockets.acquire(tcp(port)), socket);

  sockets.release(tcp(port), "ended");
  sockets.release(tcp(port), "ended");
  sockets.acquire(tcp(port, "0.0.0.0"));
  is.not(sockets.acquire(tcp(port)), socket);
});

test("keeps an unused socket for as long as a process is starting", async () => {
  sockets.acquire(unix("a"));
  sockets.release(unix("a"), "ended");
  isStarting = true;
  await clock.advance("20s");
  ok(existsSync(join(directory, "a")));

  isStarting = false;
  await clock.advance("5s");
  equal(readdirSync(directory), []);
});

test("leaves an address that it can't bind to the app", () => {
  for (const binding of [tcp(80, "not an address"), unix("missing/a"), unix("x".repeat(200))])
    is(sockets.acquire(binding), undefined);
  equal(readdirSync(directory), []);
});

test("leaves a path to the app if its spare name would be over the limit", () => {
  const maxBytes = process.platform === "linux" ? 107 : 103;
  const pathOf = (bytes: number): Binding => [`${relative(".", directory)}/`.padEnd(bytes, "x"), -1, -1, 0];
  is(sockets.acquire(pathOf(maxBytes)), undefined);
  ok(sockets.acquire(pathOf(maxBytes - 1)));
});

test("shares an abstract socket on Linux", () => {
  if (process.platform === "linux") ok(sockets.acquire([`\0${directory}`, -1, -1, 0]));
});

test("doesn't delete a file that has replaced its socket", () => {
  sockets.acquire(unix("a"));
  rmSync(join(directory, "a"));
  writeFileSync(join(directory, "a"), "");
  sockets.close();
  equal(readdirSync(directory), ["a"]);
});

test("ignores a release after close()", () => {
  sockets.acquire(unix("a"));
  sockets.close();
  sockets.release(unix("a"), "ended");
  is(clock.pendingTimeouts, 0);
});

test.run();
