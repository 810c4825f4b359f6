/**
 * Only the leader executes commands, modules, and HTTP requests, and it can't trust another process's declarations (see
 * `target-guard.ts`). So a server on a store refuses whatever it would store and then not run, and doesn't lead a store
 * that already has any.
 */

import type { KronSettings } from "../../config/kron-options.ts";
import { isHandlerTarget } from "../../core/model/items/definition.ts";
import { decodeDefinition } from "../../core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { ruleFields } from "../../core/model/record.ts";
import { isFinishedStatus } from "../../core/model/runs/outcome.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { State } from "../../core/state/state.ts";
import { KronError } from "../../primitives/errors.ts";
import { TargetGuard } from "../../runners/target-guard.ts";

/** What one server may run. */
export class ServerTargets {
  readonly #allowed: readonly string[];
  readonly #guard: TargetGuard;

  constructor({ allow, notify }: Pick<KronSettings, "allow" | "notify">) {
    this.#allowed = allow;
    this.#guard = new TargetGuard(allow, notify.rules);
  }

  /** See `TargetGuard.digests`. */
  get digests(): readonly string[] {
    return this.#guard.digests;
  }

  /** Throws `KRON_FORBIDDEN` if the server wouldn't run a timer or an alert that has this definition. */
  readonly check = (definition: ItemDefinition): void => {
    const kind = this.#findMissingKind(definition);
    if (kind === undefined) return;

    const subject = describe(definition);
    const message = `The server that leads this store won't run ${subject}. Start every server with --allow ${kind}`;
    throw new KronError("KRON_FORBIDDEN", message, { hint: alternativeTo(definition), details: { target: kind } });
  };

  /** Throws `KRON_OPTION_INVALID` if the state has an alert, or a timer that can still run, which `check` refuses. */
  checkStored({ alerts, definitions, items }: State): void {
    const refuse = (definition: ItemDefinition, subject: string): void => {
      const kind = this.#findMissingKind(definition);
      if (kind === undefined) return;
      const message = `This store has ${subject}, which a server only runs with --allow ${kind}`;
      throw optionError("--allow", message, `Add that flag to every server. ${alternativeTo(definition)}`);
    };

    for (const { rule } of alerts.rules) {
      const definition = decodeDefinition(ruleFields(rule).definition);
      refuse(definition, describe(definition));
    }

    // A backlog has far fewer definitions than items.
    const isRefused = (number: number): boolean => {
      const definition = definitions.get(number);
      return definition.notification === undefined && this.#findMissingKind(definition) !== undefined;
    };
    const refused = new Set(definitions.numbers().filter(isRefused));
    for (let itemIndex = 0; refused.size > 0 && itemIndex < items.indexCount; itemIndex++) {
      if (!items.has(itemIndex) || isFinishedStatus(items.status.get(itemIndex))) continue;
      const number = items.definition.get(itemIndex);
      if (refused.has(number)) refuse(definitions.get(number), `timer "${items.idOf(itemIndex)}"`);
    }
  }

  #findMissingKind({ target, notification, heartbeat }: ItemDefinition): string | undefined {
    if (notification !== undefined) return this.#guard.allowsChannel(target) ? undefined : target.kind;
    if (!isHandlerTarget(target) && !this.#allowed.includes(target.kind)) return target.kind;
    return heartbeat === undefined || this.#allowed.includes("http") ? undefined : "http";
  }
}

function describe({ target, notification }: ItemDefinition): string {
  if (notification !== undefined) return `an alert with a target of type ${target.kind}`;
  return isHandlerTarget(target) ? "a heartbeat URL" : `a timer with a target of type ${target.kind}`;
}

function alternativeTo({ notification }: ItemDefinition): string {
  return notification === undefined
    ? "Or do that work in a task, and cancel any timer that it replaces"
    : "Or put the same notify option in each server's config file";
}
