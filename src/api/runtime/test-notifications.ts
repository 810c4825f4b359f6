import type { TestNotification } from "../../contract/results/results.ts";
import type { TargetSpec } from "../../core/model/items/definition.ts";
import { decodeDefinition, definitionKey } from "../../core/model/items/definition-codec.ts";
import { noRetry } from "../../core/model/items/retry.ts";
import { type NotificationFacts, notificationPrefix } from "../../core/model/notification.ts";
import { encodePayload } from "../../core/model/payload.ts";
import { Kind, type NotifyRule, ruleFields } from "../../core/model/record.ts";
import { Enqueuer } from "../../engine/commands/enqueuer.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import { randomId, systemRandom } from "../../system/system.ts";
import type { QueryContext } from "../shared/query-context.ts";

/** Enqueues a single-attempt test notification for each rule, and resolves once they're durable. */
export async function testNotifications({ engine, call }: QueryContext): Promise<TestNotification[]> {
  engine.requireWritable();
  // This no-op record acts as a barrier: a process that just started may have proposed rules that haven't been applied
  // yet.
  await engine.logWriter.submit([Kind.DEADLINES_PASSED, [], []]);

  const planned = engine.state.alerts.rules.map(({ rule }, at) => planTestNotification(engine, rule, at + 1));
  const notifications = planned.map(({ notification }) => notification);
  const jobs = planned.flatMap(({ job }) => job ?? []);
  await new Enqueuer(engine).enqueue(
    jobs,
    true,
    call?.map(() => notifications),
  );
  return notifications;
}

function planTestNotification(
  engine: Engine,
  stored: NotifyRule,
  rule: number,
): { readonly notification: TestNotification; readonly job?: Registration } {
  const { definition: encoded, name, dashboardUrl } = ruleFields(stored);
  const definition = { ...decodeDefinition(encoded), retry: noRetry };
  const { target } = definition;
  const id = `${notificationPrefix}test-${randomId(systemRandom(), 6)}`;
  const notification = { rule, channel: formatChannel(target), timerId: id };
  if (target.kind === "task" && !engine.scheduler.router.hasProcessFor(target.task, null)) {
    return { notification: { ...notification, error: "No process handles this task right now" } };
  }

  const atMs = engine.clock.nowMs();
  const times = { firstAtMs: atMs, lastAtMs: atMs };
  const described = { ...(name !== "" && { name }), ...(dashboardUrl && { dashboardUrl }) };
  const facts: NotificationFacts = { event: "test", ...described, count: 1, ...times, timers: [] };
  const key = definitionKey(definition);
  return { notification, job: { id, definition, key, atMs, payload: encodePayload(facts), requestedAtMs: atMs } };
}

function formatChannel(target: TargetSpec): string {
  if (target.kind === "task") return `task ${target.task}`;
  return target.kind === "command" ? `command ${target.command[0]}` : "webhook";
}
