/**
 * `kron-scheduler/client`: manage a Kron server's timers and jobs over the network, and run workers that process them.
 *
 *     const client = new Client("https://kron.example.org:7379");
 *     await client.schedule("digest", { cron: "0 8 * * MON", task: "send-digest" });
 *
 *     const worker = new Worker("https://kron.example.org:7379");
 *     worker.task("send-digest", async ({ payload, signal }) => { … });
 *     await worker.run();
 */

import { checkNodeVersion } from "./system/version.ts";

export type { EventsFilter, ServerStatus, TenantsFilter } from "./client/client.ts";
export { Client, type ClientOptions } from "./client/client.ts";
export type { ConnectionOptions, TokenSource } from "./client/connection-options.ts";
export { Worker, type WorkerOptions } from "./client/worker.ts";
export type { ServerEvent } from "./contract/results/results.ts";
export type { WorkerInfo } from "./contract/work-api.ts";
export * from "./shared-exports.ts";
export type { TlsOptions } from "./system/net/http-connections.ts";

checkNodeVersion();
