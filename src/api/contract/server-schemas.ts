/** HTTP request and response schemas for the server and its cluster. */

import { maxTimers, operations } from "./operations.ts";
import {
  anything,
  choice,
  count,
  flag,
  instant,
  list,
  nullable,
  number,
  object,
  openObject,
  optional,
  text,
} from "./schema.ts";
import { errorInfo } from "./timer-schemas.ts";

const serverState = choice(["starting", "ready", "read-only", "draining", "failed"]);
const reason = nullable(text("Why the server isn't accepting writes"));

const clusterNode = object({
  id: count("The node's ID in the cluster"),
  address: text("The address that other nodes connect to"),
  http: text("The address that clients connect to"),
  role: choice(["leader", "voter", "learner"]),
  isUp: flag("Whether the responding node is connected to this node"),
  health: nullable(choice(["ok", "behind", "silent"], "As seen by the responding node")),
  term: nullable(count("The term in this node's last response")),
  match: nullable(count("The last entry known to be on this node's disk. Only reported by the leader")),
  lag: nullable(count("The number of committed entries that this node lacks. Only reported by the leader")),
  clockOffsetMs: nullable(
    number("How far this node's clock is ahead of the leader's. Only reported by the leader", Number.MIN_SAFE_INTEGER),
  ),
});

/** An event. With `isExact: false`, more than `count` events may be missing. */
export const event = object({
  type: text(),
  atMs: optional(instant()),
  timerId: optional(text()),
  tenant: optional(nullable(text())),
  runId: optional(text()),
  attempt: optional(count()),
  missedCount: optional(count()),
  scheduledAtMs: optional(instant()),
  durationMs: optional(number()),
  result: optional(anything()),
  reason: optional(text()),
  count: optional(count()),
  isExact: optional(flag()),
  error: optional(errorInfo),
  untilMs: optional(instant()),
  retryAtMs: optional(instant()),
  firstAtMs: optional(instant()),
  lastAtMs: optional(instant()),
  ending: optional(text()),
  workerId: optional(text()),
  fencingToken: optional(count()),
});

/** The server and cluster entries of `forms` in `routes.ts`. */
export const serverForms = {
  events: {
    id: "events",
    action: "event.follow",
    query: object({
      timerId: optional(text("Filter by timer", { max: 200 })),
      type: optional(text("A comma-separated list of event types, such as `RUN_DEAD,RUN_FAILED`", { max: 1_000 })),
      after: optional(text("An alternative to the `Last-Event-ID` header", { max: 200 })),
    }),
    answer: text("A stream of events, each with `id`, `event` and `data` fields"),
    mediaType: "text/event-stream",
  },
  "cluster.status": {
    id: "clusterStatus",
    answer: object({
      nodeId: text(),
      leaderId: nullable(count("The leader's node ID")),
      leaderHttp: nullable(text()),
      role: choice(["Leader", "Follower", "Candidate", "Learner", "Shutdown"]),
      state: serverState,
      reason,
      version: text(),
      startedAtMs: instant(),
      uptimeMs: number(),
      timers: count(),
      workers: count(),
      pauses: operations["pause.list"].output,
      lastLogIndex: nullable(count("Null for tenant-scoped tokens, because all tenants share the journal")),
      lastApplied: nullable(openObject("The `index` and `term` of the last applied entry")),
      term: nullable(count("Null on a standalone server")),
      nodes: list(clusterNode, "Empty on a standalone server, and for tenant-scoped tokens"),
      raft: text("Always `kron`"),
      raftNodeId: nullable(count("The node's ID in the cluster. On a standalone server, the digits in its name")),
    }),
  },
  "cluster.join": {
    id: "joinCluster",
    body: object({ nodeId: text(), httpAddr: text(), raftAddr: text() }),
    answer: object({ joined: flag("Always true") }),
  },
  "cluster.leave": {
    id: "leaveCluster",
    body: object({ nodeId: text() }),
    answer: object({ left: flag("Always true") }),
  },
  "runtime.shutdown": { id: "shutdown", answer: object({ shutdown: choice(["requested"]) }) },
  "server.health": { id: "health", answer: object({ status: choice(["ok"]) }) },
  "server.readiness": { id: "readiness", answer: object({ state: serverState, reason }) },
  "server.metrics": {
    id: "metrics",
    query: object({ maxTimers }),
    answer: text(),
    mediaType: "text/plain; version=0.0.4; charset=utf-8",
  },
  "server.openapi": { id: "openApi", answer: anything("OpenAPI 3.1") },
} as const;

/** The body of an error response. */
export const refusal = object({
  error: text("The error, in a form that Kron for Python clients also understand"),
  code: optional(text("An error code from docs/reference/errors.md")),
  hint: optional(text()),
  details: optional(openObject()),
  message: optional(text("A human-readable explanation")),
  requiredRole: optional(text("With `forbidden`")),
  leaderId: optional(nullable(count("Set for `not_leader` errors. Null if the leader is unknown"))),
  leaderHttp: optional(nullable(text("The leader's address. Set for `not_leader` errors"))),
  state: optional(text("The server's state, if it caused the error")),
  reason: optional(nullable(text())),
});
