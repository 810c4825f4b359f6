/** A complete in-process server that can be restarted on the same address. */

import { EventEmitter } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { parseNodeFlags } from "../../src/host/nodes/node-options.ts";
import { ServerNode } from "../../src/host/nodes/server-node.ts";
import { replayInChildProcess } from "../../src/host/storage/replay-events.ts";

const ignore = (): void => undefined;

/** A logger that discards everything. */
export const silent = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** A token with the admin role. */
export const adminToken = "token-of-an-admin";

/** A server with its own temporary directory. */
export class ServerRig {
  readonly directory: string;
  #node: ServerNode | undefined;
  /** `127.0.0.1:port`. The port is assigned on the first start. */
  address = "127.0.0.1:0";

  constructor(parentDirectory = tmpdir()) {
    this.directory = mkdtempSync(join(parentDirectory, "kron-server-"));
  }

  /** Without `canReplay`, the events from before this start are lost. */
  async start({ canReplay = true } = {}): Promise<void> {
    const dataDir = join(this.directory, "data");
    this.#node = await ServerNode.start({
      dataDir,
      ...(canReplay && { replay: replayInChildProcess(dataDir) }),
      runtime: parseKronOptions({ logger: silent, snapshot: "file" }),
      node: parseNodeFlags({ http: this.address, clusterToken: adminToken }, {}),
      events: new EventEmitter(),
      wantsRoutineRuns: false,
      drainMs: 0,
      onStopRequested: ignore,
    });
    this.address = this.#node.url.slice("http://".length);
  }

  async stop(timeoutMs = 0): Promise<void> {
    await this.#node?.stop(timeoutMs);
    this.#node = undefined;
  }

  async dispose(): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true });
  }
}
