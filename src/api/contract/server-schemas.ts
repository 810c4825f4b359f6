/** Requests and answers about a server and its cluster over HTTP. */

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
const reason = nullable(text("Why it accepts no changes"));

/** One node of a cluster. */
const clusterNode = object({
  id: count("Its number in the cluster"),
  address: text("Its address for other nodes"),
  http: text("Its address for clients"),
  role: choice(["leader", "voter", "learner"]),
  isUp: flag("Whether the node that answers has a connection to it"),
  health: nullable(choice(["ok", "behind", "silent"], "As the answering node sees it")),
  term: nullable(count("The term of its last answer")),
  match: nullable(count("The last entry known to be on its disk; only the leader knows")),
  lag: nullable(count("Committed entries that it lacks; only the leader knows")),
  clockOffsetMs: nullable(
    number("How far its clock is ahead of the leader's; only the leader knows", Number.MIN_SAFE_INTEGER),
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

/** They are part of `forms`. */
export const serverForms = {
  events: {
    id: "events",
    action: "event.follow",
    query: object({
      timerId: optional(text("Only events of this timer", { max: 200 })),
      type: optional(text("Only these types, such as `RUN_DEAD,RUN_FAILED`", { max: 1_000 })),
      after: optional(text("As `Last-Event-ID`", { max: 200 })),
    }),
    answer: text("`id`, `event` and `data` of each event"),
    mediaType: "text/event-stream",
  },
  "cluster.status": {
    id: "clusterStatus",
    answer: object({
      nodeId: text(),
      leaderId: nullable(count("The number of the node that leads")),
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
      lastLogIndex: nullable(count("Null for a token of a tenant, as the journal belongs to all")),
      lastApplied: nullable(openObject("`index` and `term` of the last entry that has taken effect")),
      term: nullable(count("Null for a server without a cluster")),
      nodes: list(clusterNode, "Empty for a server without a cluster, and for a token of a tenant"),
      raft: text("Always `kron`"),
      raftNodeId: nullable(count("Its number in the cluster; without a cluster, the digits of its name")),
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

/** The body of a refusal. */
export const refusal = object({
  error: text("What went wrong, for programs of Kron for Python too"),
  code: optional(text("A code of docs/reference/errors.md")),
  hint: optional(text()),
  details: optional(openObject()),
  message: optional(text("An explanation for people")),
  requiredRole: optional(text("With `forbidden`")),
  leaderId: optional(nullable(count("With `not_leader`; null if the leader is unknown"))),
  leaderHttp: optional(nullable(text("With `not_leader`: the address of the leader"))),
  state: optional(text("The state of the server, if that is the reason")),
  reason: optional(nullable(text())),
});
