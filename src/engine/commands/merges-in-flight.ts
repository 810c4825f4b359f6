import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import type { State } from "../../core/state/state.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import type { Registration } from "./registration.ts";

interface MergesInFlightHost {
  readonly state: State;
  readonly scheduler: Scheduler;
}

/**
 * Tracks the coalescing requests that are being written, so that the next one can build on them and share
 * their log entry.
 */
export class MergesInFlight {
  readonly #engine: MergesInFlightHost;
  readonly #latest = new ChurnMap<string, Registration>();
  /** For each job that's moving to another group, the latest request that moves it. */
  readonly #moves = new ChurnMap<string, { readonly request: Registration; readonly endChange: () => void }>();

  constructor(engine: MergesInFlightHost) {
    this.#engine = engine;
  }

  /** Returns the settings that the job is about to have, if a request for it is in flight. */
  settingsOf(id: string): Registration | undefined {
    return this.#latest.get(id);
  }

  /** Likewise, for its definition. This is called for every start, so it avoids reading the job's ID if it can. */
  definitionOf(itemIndex: number): ItemDefinition | undefined {
    if (this.#latest.size === 0) return undefined;
    return this.settingsOf(this.#engine.state.items.ids.read(itemIndex))?.definition;
  }

  /** Call when a request for an existing job is proposed. */
  add(request: Registration): void {
    const { state, scheduler } = this.#engine;
    const itemIndex = state.items.indexOf(request.id) as number;
    const previous = this.#latest.get(request.id);
    const previousGroup = previous === undefined ? state.items.groups.get(itemIndex) : previous.group;
    this.#latest.set(request.id, request);
    if (request.group === previousGroup) return;

    // The job must not start on its old group's slot. Other requests don't hold it back, or a steady stream of them
    // would starve it.
    const endChange = scheduler.timeline.beginChange(itemIndex, { holdsRuns: true });
    this.#moves.set(request.id, { request, endChange });
  }

  /** Call once the request has been applied or rejected. */
  delete(request: Registration): void {
    if (this.#latest.get(request.id) === request) this.#latest.delete(request.id);

    const move = this.#moves.get(request.id);
    if (move?.request !== request) return;
    this.#moves.delete(request.id);
    move.endChange();
  }
}
