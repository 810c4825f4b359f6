/** The operation `notify.test`. */

import { decodeDefinition, definitionKey, type TargetSpec } from "../core/definition.ts";
import { type NotificationFacts, notificationPrefix } from "../core/notification.ts";
import { Kind, type NotifyRule } from "../core/record.ts";
import { noRetry } from "../core/retry.ts";
import type { Engine } from "../engine/engine.ts";
import { Jobs } from "../engine/jobs.ts";
import { randomId, systemRandom } from "../system/system.ts";
import type { TestNotification } from "./results.ts";

/** Makes a notification with one attempt for each rule, and resolves when they are durable. */
export async function testNotifications(engine: Engine): Promise<TestNotification[]> {
  engine.requireOpen();
  // A process that has just started may have proposed its rules, which come before this record.
  await engine.ledger.ask([Kind.DEADLINES_PASSED, [], []]);
  return Promise.all(engine.data.alerts.rules.map(([, rule], at) => test(engine, rule, at + 1)));
}

async function test(engine: Engine, { 0: encoded, 5: name }: NotifyRule, rule: number): Promise<TestNotification> {
  const definition = { ...decodeDefinition(encoded), retry: noRetry };
  const { target } = definition;
  const id = `${notificationPrefix}test-${randomId(systemRandom(), 6)}`;
  const made = { rule, channel: channelText(target), timerId: id };
  if (target.kind === "task" && !engine.scheduler.tasks.hasProcessFor(target.task, null)) {
    return { ...made, error: "No process has this task now" };
  }
  const atMs = engine.clock.nowMs();
  const times = { firstAtMs: atMs, lastAtMs: atMs };
  const payload: NotificationFacts = { event: "test", ...(name !== "" && { name }), count: 1, ...times, timers: [] };
  const key = definitionKey(definition);
  await new Jobs(engine).enqueue([{ id, definition, key, atMs, payload, payloadBytes: 512, askedAtMs: atMs }]);
  return made;
}

function channelText(target: TargetSpec): string {
  if (target.kind === "task") return `task ${target.task}`;
  return target.kind === "command" ? `command ${target.command[0]}` : "web hook";
}
