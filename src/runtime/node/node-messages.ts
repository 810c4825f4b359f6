/** What an app and its node's thread send each other. Everything else goes over the app's connection to the leader. */

import type { InputOf } from "../../api/contract/operations.ts";
import type { Metric } from "../../api/contract/results.ts";
import type { EmbeddedNodeSettings } from "../../config/cluster-options.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { LogLine } from "../../system/logger.ts";

/** The thread's `workerData`. */
export interface NodeThreadData {
  readonly dataDir: string;
  readonly cluster: EmbeddedNodeSettings;
  /** The settings that can be copied to another thread. */
  readonly settings: Omit<KronSettings, "logger" | "clock" | "random" | "middleware" | "outbox">;
  readonly logLevels: readonly LogLine["level"][];
  /** The app's Node.js flags, for the processes that run modules. */
  readonly execArgv: readonly string[];
  readonly drainMs: number;
}

/** The node that's accepting changes, as far as the local node knows. */
export interface KnownLeader {
  readonly address: string;
  /** The cluster ID, in hex. */
  readonly cluster: string;
  /** The key to connect with. The node derives it, since that would block the app's event loop. */
  readonly key: Uint8Array;
  readonly isLocal: boolean;
}

/** A message from the app to its node. */
export type ToNode =
  /** Renews the app's lease whenever `ticks` stalls. Omit `app` to stop the heartbeat. */
  | { readonly kind: "heartbeat"; readonly app?: { readonly id: string; readonly ticks: Int32Array } }
  /** Requests a `caughtUp` message once the local journal has every committed entry, or the wait fails or times out. */
  | { readonly kind: "catchUp" }
  /** Requests a `metrics` message with the same `id`. */
  | { readonly kind: "metrics"; readonly id: number; readonly input: InputOf<"runtime.metrics"> }
  | { readonly kind: "stop"; readonly drainMs: number };

/** A message from the node to its app. `error` is an `errorBody`, since structured cloning would lose the code. */
export type FromNode =
  | { readonly kind: "leader"; readonly leader: KnownLeader | undefined }
  | { readonly kind: "caughtUp" }
  | { readonly kind: "metrics"; readonly id: number; readonly metrics: readonly Metric[] }
  | { readonly kind: "shutdownRequested"; readonly drainMs: number }
  | { readonly kind: "warning" | "failed"; readonly error: readonly unknown[] }
  | {
      readonly kind: "log";
      readonly level: LogLine["level"];
      readonly message: string;
      readonly fields: object;
      readonly error?: readonly unknown[];
    };
