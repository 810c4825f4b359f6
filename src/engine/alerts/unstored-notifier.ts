/**
 * Reports an outage during which nothing can be written to the log: a lost quorum, or a full disk. Other notifications are
 * jobs, but these are delivered directly, so they aren't durable. After a restart, an outage that continues is sent again.
 */

import { matchesRule } from "../../core/apply/alerts/apply-notifications.ts";
import { isHandlerTarget } from "../../core/model/items/definition.ts";
import { decodeDefinition } from "../../core/model/items/definition-codec.ts";
import { doubledMs } from "../../core/model/items/retry.ts";
import {
  type NotificationFacts,
  type NotifiedTimer,
  type NotifyEvent,
  notificationPrefix,
} from "../../core/model/notification.ts";
import { encodePayload } from "../../core/model/payload.ts";
import { type NotifyRule, ruleFields } from "../../core/model/record.ts";
import { renderNotification } from "../../core/model/render-notification.ts";
import { abortError } from "../../core/model/runs/abort-reasons.ts";
import { formatRunId } from "../../core/model/runs/run.ts";
import type { Alerts } from "../../core/state/alerts.ts";
import type { AttemptResult, AttemptSpec, Clock, Logger, Runner } from "../../ports.ts";

export interface UnstoredNotifierDeps {
  readonly alerts: Pick<Alerts, "rules">;
  readonly runner: Pick<Runner, "start">;
  readonly clock: Clock;
  readonly logger: Pick<Logger, "warn">;
}

type Subject = Omit<NotifiedTimer, "sinceMs">;

/** The delivery state of one rule's channel. */
interface Channel {
  /**
   * The start of the outage that was last reported. Undefined once its recovery has been reported, or doesn't need to
   * be.
   */
  lostAtMs: number | undefined;
  /** The monotonic time before which no new outage is reported, according to the rule's `repeat`. */
  quietUntilMs: number;
  /** The monotonic time of the next attempt. Infinity during an attempt. */
  retryAtMs: number;
  failureCount: number;
}

/** Brings each rule's channel up to date with whether the outage is going on. */
export class UnstoredNotifier {
  readonly #deps: UnstoredNotifierDeps;
  readonly #event: NotifyEvent;
  /** Keyed by rule. */
  readonly #channels = new Map<string, Channel>();

  constructor(event: NotifyEvent, deps: UnstoredNotifierDeps) {
    this.#event = event;
    this.#deps = deps;
  }

  /** Whether a channel has been told about an outage, or is being told, and not yet about its end. */
  get hasOpenOutage(): boolean {
    const isOpen = ({ lostAtMs, retryAtMs }: Channel) =>
      lostAtMs !== undefined || retryAtMs === Number.POSITIVE_INFINITY;
    return this.#channels.values().some(isOpen);
  }

  /** Call periodically, which also retries failed deliveries. `lostAtMs` is when the outage began, or undefined if it's over. */
  update(subject: Subject, lostAtMs: number | undefined): void {
    const { alerts, clock } = this.#deps;
    for (const { rule, ruleKey: key } of alerts.rules) {
      const { on, match } = ruleFields(rule);
      if (!on.includes(this.#event) || !matchesRule(match, subject)) continue;

      const channel = this.#channels.get(key) ?? {
        lostAtMs: undefined,
        quietUntilMs: 0,
        retryAtMs: 0,
        failureCount: 0,
      };
      this.#channels.set(key, channel);

      const nowMs = clock.monotonicMs();
      if (nowMs < channel.retryAtMs) continue;
      if (channel.lostAtMs === undefined) {
        if (lostAtMs !== undefined && nowMs >= channel.quietUntilMs)
          this.#send(rule, channel, this.#event, subject, lostAtMs);
      } else if (lostAtMs === undefined) {
        if (on.includes("recovered")) this.#send(rule, channel, "recovered", subject, channel.lostAtMs);
        else channel.lostAtMs = undefined;
      }
    }
  }

  #send(rule: NotifyRule, channel: Channel, event: NotifyEvent, subject: Subject, sinceMs: number): void {
    const { runner, clock, logger } = this.#deps;
    const { definition: encoded, repeatMs, name, dashboardUrl } = ruleFields(rule);
    const definition = decodeDefinition(encoded);
    const { target, timeoutMs, graceMs, retry, notification } = definition;
    // A task's job can't start without a record.
    if (isHandlerTarget(target)) return;

    const atMs = clock.nowMs();
    const facts: NotificationFacts = {
      event,
      count: 1,
      firstAtMs: atMs,
      lastAtMs: atMs,
      ...(name !== "" && { name }),
      ...(dashboardUrl && { dashboardUrl }),
      timers: [{ ...subject, sinceMs }],
    };

    const spec: AttemptSpec = {
      itemIndex: -1,
      timerId: `${notificationPrefix}${event}`,
      jobId: `${notificationPrefix}${event}`,
      runId: formatRunId(0),
      fencingToken: 0,
      attempt: channel.failureCount + 1,
      maxAttempts: retry.maxAttempts,
      isManual: false,
      missedCount: 0,
      scheduledAtMs: sinceMs,
      dueAtMs: sinceMs,
      startedAtMs: atMs,
      target,
      timeoutMs,
      notification,
      // Its subject has no time zone or queue to look up.
      payload: encodePayload(renderNotification(facts, { zoneOf: () => undefined, queueOf: (task) => task })),
      idempotencyKey: `${notificationPrefix}${event}:${encodeURIComponent(subject.timerId)}:${sinceMs}`,
    };

    const onResult = (result: AttemptResult): void => {
      for (const cancel of timeouts) cancel();
      const nowMs = clock.monotonicMs();
      if (result.kind === "succeeded") {
        const isLost = event === this.#event;
        Object.assign(channel, { lostAtMs: isLost ? sinceMs : undefined, retryAtMs: 0, failureCount: 0 });
        if (isLost) channel.quietUntilMs = nowMs + repeatMs;
        return;
      }

      channel.retryAtMs = nowMs + doubledMs(retry.baseMs, channel.failureCount++, retry.maxDelayMs);
      logger.warn({ err: result.error, event }, "Cannot deliver a notification. Retrying");
    };

    const timeouts = [
      clock.wakeAfter(timeoutMs, () => attempt.abort(abortError(spec, "timeout")), false),
      clock.wakeAfter(timeoutMs + graceMs, () => attempt.terminate?.(), false),
    ];
    channel.retryAtMs = Number.POSITIVE_INFINITY;
    const attempt = runner.start(spec, onResult);
  }
}
