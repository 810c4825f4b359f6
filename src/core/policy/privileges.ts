/**
 * Decides who may make the runtime execute something with its own privileges: a module, a command, or an HTTP request.
 *
 * The operations call these checks. An entry point (HTTP, the dashboard, MCP) only states what its caller was granted,
 * in the `targets` input. Without `targets`, the caller owns the data directory and may do anything.
 */

import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ItemDefinition } from "../model/items/item-definition.ts";

/** The kinds of target that a caller may use, or undefined for all of them. */
export type AllowedTargets = readonly string[] | undefined;

/** The tasks that a caller may start as children, or undefined for all of them. */
export type AllowedTasks = readonly string[] | undefined;

/** These run the application's own code, which decides what to do with a payload. */
export const applicationTargets: readonly string[] = ["task", "callback"];

/** Throws `KRON_FORBIDDEN` unless the caller may create an item with this definition, or change an item to it. */
export function checkMayDefine({ target, heartbeat }: ItemDefinition, allowed: AllowedTargets): void {
  // The runtime sends a heartbeat from its own network, just like an `http` target.
  if (heartbeat !== undefined) requireTarget("http", allowed, "define a timer with a heartbeat");
  requireTarget(target.kind, allowed, `define ${target.kind} targets`);
}

/**
 * Throws `KRON_FORBIDDEN` unless the caller may run this item with its own payload, which can decide what a command
 * does.
 */
export function checkMayPassPayload({ target: { kind } }: ItemDefinition, allowed: AllowedTargets): void {
  if (!applicationTargets.includes(kind)) requireTarget(kind, allowed, `pass a payload to ${kind} targets`);
}

/**
 * Throws `KRON_FORBIDDEN` unless the caller may start this child, or start it again. A child runs with a payload that its
 * caller chose, perhaps in the app itself, and the caller reads its result.
 */
export function checkMayInvoke(
  child: { readonly task?: unknown; readonly onDead?: unknown },
  allowed: AllowedTasks,
): void {
  const denied = [child.task, child.onDead].find(
    (task) => typeof task === "string" && allowed?.includes(task) === false,
  );
  if (denied === undefined) return;

  const message = `This worker's token can't invoke the task ${describe(denied)}. Create one with --invoke`;
  throw new KronError("KRON_FORBIDDEN", message);
}

/**
 * Whether a target change could escalate privileges, by passing existing payloads to a target that their senders can't
 * use.
 */
export function isPrivilegeChange(from: string, to: string): boolean {
  // Callback timers are exempt, since only the application can define one. See "Changing a target" in
  // docs/reference/targets.md.
  return from !== to && from !== "callback" && !applicationTargets.includes(to);
}

function requireTarget(kind: string, allowed: AllowedTargets, action: string): void {
  if (allowed === undefined || allowed.includes(kind)) return;
  const hint =
    kind === "callback"
      ? "Only the application can change its own callback timers"
      : `This needs --allow ${kind} on kron mcp, or on kron server start along with an admin token that has no tenant`;
  throw new KronError("KRON_FORBIDDEN", `Not allowed to ${action}`, { hint, details: { target: kind } });
}
