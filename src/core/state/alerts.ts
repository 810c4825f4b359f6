/**
 * The notification state, apart from the notification jobs themselves. Only `apply` modifies it. See `apply-alerts.ts`.
 */

import { stableHash } from "../../primitives/hash.ts";
import type { HealthSeverity, ResolvedIssue } from "../health/health.ts";
import type { IssueReport } from "../health/issue-report.ts";
import { decodeDefinition } from "../model/items/definition-codec.ts";
import type { ItemDefinition } from "../model/items/item-definition.ts";
import type { NotificationFacts, NotifiedTimer } from "../model/notification.ts";
import { type NotifyRule, ruleFields } from "../model/record.ts";

/** A series of notifications about subjects that share a rule, an event, and a cause. See `apply-notifications.ts`. */
export interface NotificationGroup {
  readonly ruleKey: string;
  /** For `dead`, the error pattern, or "" for mixed errors. */
  readonly cause?: string;
  readonly subjects: readonly string[];
  /** The ID of the group's latest notification job. */
  readonly id: string;
  /** When that job is due, or when its last attempt started. */
  readonly dueMs: number;
  /** The minimum interval before the group's next notification. */
  readonly repeatMs: number;
  /** Events that arrived after the job's first attempt started. */
  readonly unsent?: { readonly dueMs: number; readonly facts: NotificationFacts };
}

/**
 * One subject's ongoing problem, whose recovery a rule is waiting to report. The property names are stored in
 * snapshots.
 */
export interface Incident {
  readonly sinceMs: number;
  /** When the latest notification about the problem is due. */
  readonly notifiedAtMs: number;
  /** Only an attempt with a higher fencing token, which started after the last failure, proves a recovery. */
  readonly afterToken: number;
  /**
   * How long it must go without a failure after a success. Nonzero after a relapse, so that flapping doesn't flood the
   * channel.
   */
  readonly holdMs: number;
  /** For a health issue, the highest severity that has been reported. */
  readonly severity?: HealthSeverity;
  /** Critical issues that began together share this, and with it an alert, its follow-up, and a recovery. */
  readonly outage?: Outage;
  /** Set after a success: the subject to report as recovered, and when. */
  readonly recovery?: { readonly timer: NotifiedTimer; readonly isOneOff: boolean; readonly atMs: number };
}

/** A rule's key and a tenant, and when the first of that tenant's issues began. */
export type Outage = readonly [scope: string, sinceMs: number];

/** Returns an outage's fields by name. */
export function outageFields([scope, sinceMs]: Outage) {
  return { scope, sinceMs };
}

/** A rule, with its hashes. */
export interface ChannelRule {
  /** Identifies where it sends notifications. */
  readonly channel: string;
  readonly rule: NotifyRule;
  /** Identifies the rule itself. */
  readonly ruleKey: string;
}

/**
 * `rule` is the rule's 1-based position, as shown by `kron notify test`. `failingSinceMs` is undefined unless its last
 * delivery failed.
 */
export interface ChannelHealth {
  readonly rule: number;
  readonly failingSinceMs: number | undefined;
}

/** The whole alert state as plain data, for snapshots and the digest. */
export type AlertLists = readonly [
  rules: readonly (readonly [source: string, rules: readonly NotifyRule[]])[],
  groups: readonly (readonly [key: string, group: NotificationGroup])[],
  incidents: readonly (readonly [key: string, incident: Incident])[],
  longestMs: readonly (readonly [task: string, ms: number])[],
  slowRuns: readonly number[],
  failingChannels: readonly (readonly [channel: string, sinceMs: number])[],
  issues?: readonly IssueReport[],
];

/** The limit on tracked incidents, and separately on tasks with a recorded longest run. */
const maxEntries = 10_000;
/** Evict in batches, because a `Map` skips over all of its deleted keys every time it looks for the first one. */
const entriesAfterEviction = 9_000;

/**
 * The notification rules, and what has been reported so far. Values are replaced rather than mutated, so a snapshot
 * needn't copy them.
 */
export class Alerts {
  readonly #bySource = new Map<string, readonly NotifyRule[]>();
  #rules: readonly ChannelRule[] = [];
  #events: ReadonlySet<string> = new Set();
  readonly #failingSinceMs = new Map<string, number>();
  /** Keyed by rule, event, cause, and group number. */
  readonly groups = new Map<string, NotificationGroup>();
  /** Keyed by rule and subject, least recently updated first. */
  readonly incidents = new Map<string, Incident>();
  /** The open health issues, by key. */
  readonly issues = new Map<string, IssueReport>();
  /**
   * The issues that cleared lately, newest first, so that they outlast their leader. `apply` bases no decision on them, so
   * `lists` and the digest leave them out. Format 9's snapshots have no place for them.
   */
  resolved: readonly ResolvedIssue[] = [];
  /** The duration of each task's longest successful job. For timers, this is a column in the item table. */
  readonly longestMs = new Map<string, number>();
  /** Live runs that were reported as slow. */
  readonly slowRuns = new Set<number>();
  /**
   * A lower bound on when the next recovery is due. Checking too early changes nothing, so it may differ between nodes.
   */
  nextRecoveryMs = Number.POSITIVE_INFINITY;

  /** The rules from all sources. */
  get rules(): readonly ChannelRule[] {
    return this.#rules;
  }

  rulesOf(source: string): readonly NotifyRule[] {
    return this.#bySource.get(source) ?? [];
  }

  /** Whether any rule subscribes to this event. */
  subscribesTo(event: string): boolean {
    return this.#events.has(event);
  }

  /** Replaces one source's rules. */
  declare(source: string, rules: readonly NotifyRule[]): void {
    if (rules.length === 0) this.#bySource.delete(source);
    else this.#bySource.set(source, rules);

    const all = [...this.#bySource.values()].flat();
    this.#rules = all.map((rule) => ({
      channel: channelOf(decodeDefinition(ruleFields(rule).definition)),
      rule,
      ruleKey: hashOf(rule),
    }));
    this.#events = new Set(all.flatMap((rule) => ruleFields(rule).on));

    for (const channel of this.#failingSinceMs.keys())
      if (!this.#hasChannel(channel)) this.#failingSinceMs.delete(channel);
  }

  #hasChannel(channel: string): boolean {
    return this.#rules.some((rule) => rule.channel === channel);
  }

  /** One entry per rule. A channel is failing from a failed delivery until the next successful one. */
  get channelHealth(): ChannelHealth[] {
    return this.#rules.map(({ channel }, at) => ({ rule: at + 1, failingSinceMs: this.#failingSinceMs.get(channel) }));
  }

  markChannelFailing(notification: ItemDefinition, atMs: number): void {
    const channel = channelOf(notification);
    if (this.#hasChannel(channel) && !this.#failingSinceMs.has(channel)) this.#failingSinceMs.set(channel, atMs);
  }

  markChannelHealthy(notification: ItemDefinition): void {
    if (this.#failingSinceMs.size > 0) this.#failingSinceMs.delete(channelOf(notification));
  }

  /** Stores an incident, evicting the oldest if there are too many. */
  recordIncident(key: string, incident: Incident): void {
    setLatest(this.incidents, key, incident);
    this.nextRecoveryMs = Math.min(this.nextRecoveryMs, incident.recovery?.atMs ?? Number.POSITIVE_INFINITY);
  }

  recordLongest(task: string, ms: number): void {
    setLatest(this.longestMs, task, ms);
  }

  /** Returns undefined if there's no alert state. */
  lists(): AlertLists | undefined {
    const { groups, incidents, longestMs, slowRuns } = this;
    const lists = [
      [...this.#bySource],
      [...groups],
      [...incidents],
      [...longestMs],
      [...slowRuns],
      [...this.#failingSinceMs],
    ] as const;
    if (this.issues.size > 0) return [...lists, [...this.issues.values()]];
    return lists.some(({ length }) => length > 0) ? lists : undefined;
  }

  /** Restores the result of `lists`. */
  restore([rules, groups, incidents, longestMs, slowRuns, failingChannels, issues = []]: AlertLists): void {
    for (const issue of issues) this.issues.set(issue.key, issue);
    for (const [source, sourceRules] of rules) this.declare(source, sourceRules);
    for (const [key, group] of groups) this.groups.set(key, group);
    for (const [key, incident] of incidents) this.recordIncident(key, incident);
    for (const [task, ms] of longestMs) this.recordLongest(task, ms);
    for (const run of slowRuns) this.slowRuns.add(run);
    for (const [channel, sinceMs] of failingChannels) this.#failingSinceMs.set(channel, sinceMs);
  }
}

/** Ignores the retry policy, so that a test notification counts for its channel. */
function channelOf({ target, notification }: ItemDefinition): string {
  return hashOf([target, notification]);
}

function hashOf(value: unknown): string {
  const text = JSON.stringify(value);
  return `${stableHash(text)}-${stableHash(text, 1)}`;
}

function setLatest<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  if (map.size <= maxEntries) return;
  for (const oldest of map.keys()) {
    map.delete(oldest);
    if (map.size <= entriesAfterEviction) break;
  }
}
