/**
 * Remembers this process's declarations, in case the database loses them in a failover, a restore, or a reset.
 *
 * A missing or changed timer proves nothing, since a newer release may have done that on purpose. So each declaration
 * notes where the log ended once it was stored, and is only lost if the log no longer has that entry.
 */

import type { Registration } from "../../engine/commands/registration.ts";
import type { Callback } from "../../handler/run-context.ts";
import type { LogPosition, LogTable } from "../../postgres/tables/log-table.ts";

export interface StoredDeclaration {
  readonly registration: Registration;
  readonly callback: Callback | undefined;
  /** Resolves to undefined if the database went away just then, in which case we assume the worst. */
  readonly position: Promise<LogPosition | undefined>;
}

export class StoredDeclarations {
  readonly #table: LogTable;
  readonly #byId = new Map<string, StoredDeclaration>();
  #lastRead: StoredDeclaration["position"] = Promise.resolve(undefined);
  #isReadQueued = false;

  constructor(table: LogTable) {
    this.#table = table;
  }

  /** Call after each successful `schedule`. A later call for a declared timer replaces its declaration. */
  onScheduled(registration: Registration, callback: Callback | undefined): void {
    const { id, isDeclared, row } = registration;
    if (row !== undefined || (isDeclared !== true && !this.#byId.has(id))) return;
    this.#byId.set(id, { registration, callback, position: this.#readPosition() });
  }

  /** Resolves once every declaration so far has its position. */
  async whenNoted(): Promise<void> {
    await this.#lastRead;
  }

  /** Rejects with the driver's error. */
  async findLost(): Promise<StoredDeclaration[]> {
    const lastSeqByEpoch = new Map<number, number>();
    const hasSurvived = async ({ epoch, seq }: LogPosition): Promise<boolean> => {
      if (!lastSeqByEpoch.has(epoch)) {
        const end = await this.#table.findTermEnd(epoch);
        lastSeqByEpoch.set(epoch, end.isKnown ? end.seq : 0);
      }
      return seq <= (lastSeqByEpoch.get(epoch) ?? 0);
    };

    const lost: StoredDeclaration[] = [];
    for (const declaration of this.#byId.values()) {
      const position = await declaration.position;
      if (position === undefined || !(await hasSurvived(position))) lost.push(declaration);
    }
    return lost;
  }

  /** Callers share a read that hasn't started yet, so thousands of timers cost only a few queries. */
  #readPosition(): StoredDeclaration["position"] {
    if (this.#isReadQueued) return this.#lastRead;

    this.#isReadQueued = true;
    this.#lastRead = this.#lastRead.then(() => {
      this.#isReadQueued = false;
      return this.#table.lastPosition().catch(() => undefined);
    });
    return this.#lastRead;
  }
}
