/**
 * The table of every operation that Kron supports. Socket methods, HTTP routes, input validation, permissions and call
 * types are all derived from it. It also records which operations require the cluster leader, and which can be served
 * offline from disk.
 *
 * Each subject has a file in `operations/`, and its handlers are in the matching file in `src/api`: those for
 * `timer-operations.ts` are in `timer-handlers.ts`. An operation with no `input` is HTTP-only, and `src/server` handles
 * it. Response types are in `results/`.
 */

import { adminOperations } from "./operations/admin-operations.ts";
import { bulkOperations } from "./operations/bulk-operations.ts";
import { clusterOperations } from "./operations/cluster-operations.ts";
import { dashboardOperations } from "./operations/dashboard-operations.ts";
import { jobOperations } from "./operations/job-operations.ts";
import type { Operation } from "./operations/operation.ts";
import { pauseOperations } from "./operations/pause-operations.ts";
import { queueOperations } from "./operations/queue-operations.ts";
import { runtimeOperations } from "./operations/runtime-operations.ts";
import { serverOperations } from "./operations/server-operations.ts";
import { timerOperations } from "./operations/timer-operations.ts";
import { tokenOperations } from "./operations/token-operations.ts";
import { workerOperations } from "./operations/worker-operations.ts";
import type { JsonSchema, ValueOf } from "./schemas/schema.ts";

export const operations = {
  ...timerOperations,
  ...jobOperations,
  ...bulkOperations,
  ...queueOperations,
  ...pauseOperations,
  ...dashboardOperations,
  ...workerOperations,
  ...adminOperations,
  ...runtimeOperations,
  ...tokenOperations,
  ...clusterOperations,
  ...serverOperations,
} as const;

export type OperationName = keyof typeof operations;

/** The names of the operations available on the socket. */
export type MethodName<Kind extends Operation["kind"] = Operation["kind"]> = {
  [Name in OperationName]: (typeof operations)[Name] extends { readonly input: unknown; readonly kind: Kind }
    ? Name
    : never;
}[OperationName];

export type BulkInput = Omit<InputOf<"timer.change">, "action"> &
  Pick<InputOf<"job.change">, "exceptIds" | "version"> & {
    readonly action: InputOf<"job.change" | "timer.change">["action"];
  };

export type InputOf<Name extends MethodName> = ValueOf<(typeof operations)[Name]["input"]>;

/**
 * The names of the single-timer changes that the CLI and terminal UI expose automatically. See `Operation.messages`.
 */
export type TimerOperationName = {
  [Name in OperationName]: (typeof operations)[Name] extends { readonly messages: unknown } ? Name : never;
}[OperationName];

/** Extracts the method and command name: `pause` from `timer.pause`. */
export type VerbOf<Name> = Name extends `timer.${infer Verb}` ? Verb : never;

/** An operation's output type, or its item type if it's a stream. */
export type OutputOf<Name extends MethodName> = ValueOf<(typeof operations)[Name]["output"]>;

/** The operations that return a list in pages. */
export type ListName = {
  [Name in MethodName]: (typeof operations)[Name] extends { readonly isList: true } ? Name : never;
}[MethodName];

/** Whether the operation returns a list in pages. */
export function isList(name: MethodName): name is ListName {
  return "isList" in operations[name];
}

/** An operation's complete response: its output, or every item of a list. */
export type ResponseOf<Name extends MethodName> = Name extends ListName ? OutputOf<Name>[] : OutputOf<Name>;

/** The names of the operations available on the socket. */
export const methodNames = (Object.keys(operations) as OperationName[]).filter(
  (name): name is MethodName => "input" in operations[name],
);

/** Whether the operation changes the state, rather than a process. All of those take a `requestId`. */
export function isLoggedChange(name: OperationName): boolean {
  const { kind, requiresLeader, role }: Operation = operations[name];
  return kind === "change" && requiresLeader && role !== "worker" && !name.startsWith("cluster.");
}

/**
 * Describes each `TimerOperationName` for the CLI and terminal UI. `verb` is `pause` for `timer.pause`, and `options`
 * lists the flags with their descriptions. `requiresArguments` is true if the command requires more than a timer ID, in
 * which case `example` has sample arguments.
 */
export const timerChanges = (Object.keys(operations) as OperationName[])
  .filter((name): name is TimerOperationName => "messages" in operations[name])
  .map((name) => {
    const { summary, input } = operations[name];
    const { example }: Operation = operations[name];
    const options = optionsOf(name).map(([property, { type, description }]) => {
      const flag = `--${property.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
      return [type === "boolean" ? flag : `${flag} <${property}>`, lowerFirst(String(description))] as const;
    });

    const requiresArguments = input.json.required.length > 1;
    const verb = name.slice("timer.".length) as VerbOf<TimerOperationName>;
    return {
      name,
      verb,
      summary,
      description: lowerFirst(summary),
      options,
      requiresArguments,
      example: example?.split(" ") ?? [],
    };
  });

/** Returns the input properties that users pass as options, with their schemas. */
export function optionsOf(name: TimerOperationName): (readonly [property: string, schema: JsonSchema])[] {
  return Object.entries(operations[name].input.json.properties).filter(
    ([property]) => !["id", "by", "requestId"].includes(property),
  );
}

function lowerFirst(sentence: string): string {
  return sentence.charAt(0).toLowerCase() + sentence.slice(1);
}
