/** Opens the server API on a real data directory, without HTTP. */

import { openApi, type ServerApi } from "../../src/api/handlers/engine-api.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { EventHub } from "../../src/engine/events/event-hub.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { nodeDisk } from "../../src/journal/fs/node-disk.ts";
import { EngineHost } from "../../src/runtime/local/engine-host.ts";
import { createLocalService, createOutputEmitter } from "../../src/runtime/local/local-service.ts";
import { systemZones } from "../../src/system/zone-source.ts";

const ignore = (): void => undefined;

export interface ServedApi {
  readonly api: ServerApi;
  close(): Promise<void>;
}

/** Opens `dataDir` with `durability: "always"`. */
export async function openServedApi(dataDir: string): Promise<ServedApi> {
  const logger = { debug: ignore, info: ignore, warn: ignore, error: console.error };
  const settings = parseKronOptions({ dataDir, logger });
  const events = new EventHub({ has: () => false, emit: ignore });
  const output = createOutputEmitter(events, logger);
  const recurrences = new Recurrences(systemZones());
  const host = await EngineHost.open(dataDir, { settings, recurrences, events, output });
  const service = createLocalService(host, {
    dataDir,
    mode: "embedded",
    events,
    disk: nodeDisk,
    phase: () => "running",
    drainMs: () => 0,
    shutdown: ignore,
  });
  const api = openApi(service);
  return {
    api,
    close: async () => {
      api.close();
      await host.close(1_000);
    },
  };
}
