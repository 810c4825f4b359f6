/** Presses keys in the terminal UI's model, and answers its queries and actions from a real engine. */

import type { CommandContext } from "../../bin/context.ts";
import { displayZone } from "../../bin/format/times.ts";
import { LiveSource } from "../../bin/tui/live-source.ts";
import type { OperationClient } from "../../src/admin/offline-client.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import type { Kron } from "../../src/index.ts";
import { layout } from "../../src/tui/layout/layout.ts";
import { rowText } from "../../src/tui/layout/row.ts";
import type { Model, TuiEvent } from "../../src/tui/model/model.ts";
import { subscriptionsFor, update } from "../../src/tui/model/update.ts";
import { connected, keys, modelOf } from "./example.ts";

const [columns, rows] = [120, 40];

export class Operator {
  #model: Model = modelOf(columns, rows, ...connected);
  readonly #source: LiveSource;

  constructor(kron: Kron) {
    const call = (name: never, input: never) => internalsOf(kron).execute(name, input, null);
    const context = { zoneName: "UTC" } as CommandContext;
    this.#source = new LiveSource({ call } as unknown as OperationClient, context, displayZone(context));
  }

  /** Returns the screen once every key has had its effect. */
  async press(...names: readonly string[]): Promise<string> {
    await this.#refresh();
    for (const event of keys(...names)) {
      await this.#dispatch(event);
      await this.#refresh();
    }
    return layout(this.#model, columns, rows).map(rowText).join("\n");
  }

  async #dispatch(event: TuiEvent): Promise<void> {
    const { model, effects } = update(this.#model, event);
    this.#model = model;

    for (const effect of effects) {
      if (!("action" in effect)) continue;

      const result = await this.#source.execute(effect.action);
      if (typeof result === "string") await this.#dispatch({ kind: "done", text: result });
      else await this.#dispatch("choices" in result ? { kind: "choose", ...result } : { kind: "confirm", ...result });
    }
  }

  async #refresh(): Promise<void> {
    for (const kind of ["health", "queues", "jobs", "job", "search"] as const) {
      const query = subscriptionsFor(this.#model)[kind];
      if (query === undefined) continue;

      const response = await this.#source.query(kind, query as never, new AbortController().signal);
      await this.#dispatch({ kind, query, response } as TuiEvent);
    }
  }
}
