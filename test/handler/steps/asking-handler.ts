/** A handler that invokes a task by its definition, which runs inline or as a module. */

import { defineTask, type RunContext } from "../../../src/index.ts";

export interface Question {
  readonly account?: string;
}

export const ask = defineTask<Question>("ask", {
  group: ({ account }) => (account as string).toLowerCase(),
  cost: () => 1,
});

export const handler = ({ invoke, payload }: RunContext<Question>) => invoke("ask", ask, payload);
