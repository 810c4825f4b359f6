/**
 * The baseline for a three-node commit on one machine. Three processes write and sync the same bytes to their own files, coordinated over
 * TCP, with no encoding, validation, or Raft. What's left is the cost of the shared disk, the loopback interface, and the shared CPUs.
 *
 *   append ─▶ send to both followers ─▶ write and sync locally ─▶ done, once either follower has acknowledged
 */

import { type ChildProcess, fork } from "node:child_process";
import { fdatasync, mkdirSync, writeSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { openFilled } from "./filled-file.ts";

/** The size of a small entry on disk, and of the messages that replicate and acknowledge it. */
const diskBytes = 512;
const messageBytes = 136;
const ackBytes = 96;
const fileBytes = 16 * 1024 * 1024;

/** A preallocated file that's synced after every write. */
class BareFile {
  readonly #file: number;
  readonly #bytes = new Uint8Array(diskBytes).fill(0x5a);
  #position = 0;

  constructor(path: string) {
    this.#file = openFilled(path, fileBytes);
  }

  append(done: () => void): void {
    writeSync(this.#file, this.#bytes, 0, diskBytes, this.#position);
    this.#position = (this.#position + diskBytes) % fileBytes;
    fdatasync(this.#file, (error) => {
      if (error !== null) throw error;
      done();
    });
  }
}

/** The leader's side. */
export class BareReplication {
  readonly #file: BareFile;
  readonly #children: readonly ChildProcess[];
  readonly #sockets: readonly Socket[];
  readonly #message = new Uint8Array(messageBytes);
  /** Acknowledgment bytes received on each socket. */
  readonly #ackedBytes: number[];
  #sent = 0;
  #synced = 0;
  #onDone: () => void = () => undefined;

  private constructor(file: BareFile, children: readonly ChildProcess[], sockets: readonly Socket[]) {
    this.#file = file;
    this.#children = children;
    this.#sockets = sockets;
    this.#ackedBytes = sockets.map(() => 0);
    for (const [index, socket] of sockets.entries()) {
      socket.on("data", (chunk) => {
        this.#ackedBytes[index] = (this.#ackedBytes[index] ?? 0) + chunk.length;
        this.#check();
      });
    }
  }

  /** Creates `directory` and starts both followers, each with its own file there. */
  static async open(directory: string): Promise<BareReplication> {
    mkdirSync(directory, { recursive: true });
    const children = [2, 3].map((id) => fork(fileURLToPath(import.meta.url), ["follow", join(directory, `${id}`)]));
    const sockets = await Promise.all(children.map(connectTo));
    return new BareReplication(new BareFile(join(directory, "1")), children, sockets);
  }

  /** Resolves once the bytes are synced here and on one follower. Calls must not overlap. */
  append(): Promise<void> {
    return new Promise((resolve) => {
      this.#onDone = resolve;
      this.#sent += 1;
      for (const socket of this.#sockets) socket.write(this.#message);
      this.#file.append(() => {
        this.#synced = this.#sent;
        this.#check();
      });
    });
  }

  close(): void {
    for (const child of this.#children) child.disconnect();
  }

  #check(): void {
    const isAcked = this.#ackedBytes.some((bytes) => bytes >= this.#sent * ackBytes);
    if (isAcked && this.#synced === this.#sent) this.#onDone();
  }
}

async function connectTo(child: ChildProcess): Promise<Socket> {
  const port = await new Promise<number>((resolve) => child.once("message", (sent) => resolve(sent as number)));
  const socket = connect({ port, host: "127.0.0.1", noDelay: true });
  await new Promise<void>((resolve) => socket.once("connect", resolve));
  return socket;
}

/** Acknowledges each message once it's synced. Messages that arrive during a sync share the next write. */
function follow(path: string): void {
  const file = new BareFile(path);
  let waitingBytes = 0;
  let isBusy = false;
  const flush = (socket: Socket): void => {
    const count = Math.floor(waitingBytes / messageBytes);
    if (isBusy || count === 0) return;
    isBusy = true;
    waitingBytes -= count * messageBytes;
    file.append(() => {
      isBusy = false;
      socket.write(new Uint8Array(count * ackBytes));
      flush(socket);
    });
  };
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on("data", (chunk) => {
      waitingBytes += chunk.length;
      flush(socket);
    });
  });
  server.listen(0, "127.0.0.1", () => process.send?.((server.address() as AddressInfo).port));
  process.on("disconnect", () => process.exit(0));
}

if (process.argv[2] === "follow") follow(process.argv[3] ?? "");
