/**
 * A release that fails after `kron.start()` has already stored its timers, and rejecting it doesn't undo that. This
 * remembers them until a release succeeds, because a second try of the same code finds them unchanged.
 */

import type { ScheduleResult } from "../../contract/results/change-results.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { KronError } from "../../primitives/errors.ts";
import { formatList } from "../../text/prose.ts";

const maxNamedTimers = 20;

export class ReleaseChanges {
  readonly #created = new Set<string>();
  readonly #updated = new Set<string>();

  get isEmpty(): boolean {
    return this.#created.size + this.#updated.size === 0;
  }

  add({ id, action }: Pick<ScheduleResult, "id" | "action">): void {
    if ((action !== "created" && action !== "updated") || this.#created.has(id)) return;
    const ids = action === "created" ? this.#created : this.#updated;
    // One extra shows that there are more.
    if (ids.size <= maxNamedTimers) ids.add(id);
  }

  clear(): void {
    this.#created.clear();
    this.#updated.clear();
  }

  /** Adds the timers, and how to restore them, to a reload's error. */
  explain({ code, message, hint, details }: KronError): KronError {
    const changes: string[] = [];
    const hints = [hint];
    if (this.#updated.size > 0) {
      changes.push(`changed ${formatTimers(this.#updated)}`);
      hints.push("To restore the changed timers, put the old code back and reload");
    }
    if (this.#created.size > 0) {
      changes.push(`created ${formatTimers(this.#created)}`);
      hints.push("Stop each new timer with `kron timer cancel ID`");
    }

    return new KronError(code, `${message}. Its timers weren't rolled back: it ${changes.join(", and ")}`, {
      hint: hints.join(". "),
      details,
    });
  }
}

function formatTimers(ids: ReadonlySet<string>): string {
  const names = [...ids]
    .map(splitScopedId)
    .map(({ tenant, name }) => (tenant === null ? name : `${name} (tenant ${tenant})`));
  return formatList(names.length > maxNamedTimers ? [...names.slice(0, maxNamedTimers), "more"] : names);
}
