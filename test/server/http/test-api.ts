/** Opens a real `ServerApi` over a temporary data directory. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type ApiOptions, openApi, type ServerApi } from "../../../src/api/engine-api.ts";
import { type KronOptions, parseKronOptions } from "../../../src/config/kron-options.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { EngineHost } from "../../../src/host/engine-host.ts";
import { createLocalService, createOutputEmitter } from "../../../src/host/local-service.ts";
import type { Logger } from "../../../src/ports.ts";
import { systemZones } from "../../../src/system/zone-source.ts";

/** An open API. `close` also removes its directory. */
export interface TestApi {
  readonly api: ServerApi;
  close(): Promise<void>;
}

/** A logger that discards everything. */
export const silent: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Opens an API over a new data directory. */
export async function openTestApi(options: ApiOptions = {}, kronOptions: KronOptions = {}): Promise<TestApi> {
  const dataDir = mkdtempSync(join(tmpdir(), "kron-api-"));
  const events = new EventHub({ has: () => false, emit: ignore });
  const settings = parseKronOptions({ logger: silent, keepAlive: false, snapshot: "file", ...kronOptions });
  const output = createOutputEmitter(events, silent);
  const recurrences = new Recurrences(systemZones());
  const embedded = await EngineHost.open(dataDir, { settings, recurrences, events, output });
  const service = createLocalService(embedded, {
    dataDir,
    mode: "server",
    events,
    disk: undefined,
    phase: () => "running",
    drainMs: () => 0,
    shutdown: ignore,
  });
  const api = openApi(service, options);
  return {
    api,
    async close() {
      api.close();
      await embedded.close(0);
      rmSync(dataDir, { recursive: true });
    },
  };
}

function ignore(): void {
  // Intentionally empty.
}
