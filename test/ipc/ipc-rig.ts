/** Helpers for testing an IPC server and its clients over a real socket in a temporary directory. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { IpcClient, type IpcClientOptions } from "../../src/ipc/client.ts";
import { type IpcMethod, IpcServer, type IpcServerOptions } from "../../src/ipc/server.ts";
import type { Logger } from "../../src/ports.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

/** Tests that use real sockets need the real clock. */
export const clock = systemClock();

/** A logger that records every line. */
export interface RecordingLogger extends Logger {
  readonly lines: { readonly level: string; readonly message: string; readonly fields: object }[];
}

/** Creates a logger that records every line. */
export function createRecordingLogger(): RecordingLogger {
  const lines: RecordingLogger["lines"] = [];
  const log = (level: string) => (fields: object, message: string) => {
    lines.push({ level, message, fields });
  };
  return { lines, debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error") };
}

/** A running server. `stop` closes it and its clients, and removes its directory. */
export interface Rig {
  readonly directory: string;
  readonly server: IpcServer;
  readonly log: RecordingLogger;
  connect(options?: Partial<IpcClientOptions>): Promise<IpcClient>;
  stop(): Promise<void>;
}

/** Creates an empty private directory. */
export function createDirectory(): string {
  return mkdtempSync(join(tmpdir(), "kron-ipc-"));
}

/** Serves `methods` from `directory`, which defaults to a new one. */
export async function serve(
  methods: Readonly<Record<string, IpcMethod>>,
  options: Partial<IpcServerOptions> = {},
  directory = createDirectory(),
): Promise<Rig> {
  const log = createRecordingLogger();
  const server = await IpcServer.listen(directory, {
    methods: new Map(Object.entries(methods)),
    identity: { uuid: "uuid-1", mode: "embedded" },
    clock,
    random: systemRandom(),
    logger: log,
    ...options,
  });
  const clients: IpcClient[] = [];
  return {
    directory,
    server,
    log,
    async connect(overrides = {}) {
      const client = await IpcClient.connect(directory, { clock, ...overrides });
      clients.push(client);
      return client;
    },
    async stop() {
      await Promise.all(clients.map((client) => client.close()));
      await server.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** Returns the rejection reason of `promise`, or throws if it resolves. */
export async function rejection(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error("Expected a rejection");
}
