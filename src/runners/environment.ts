/**
 * Environment variables: which ones of the runtime its child processes get, and references such as `${env:TOKEN}` in
 * definitions. References are read at each attempt, so that the journal holds no secrets.
 */

import { KronError } from "../primitives/errors.ts";

/** The variables of a process. */
export type Environment = Readonly<Record<string, string | undefined>>;

/** Variables for Kron alone: its tokens, and how to reach the supervisor. */
const ownPattern = /^KRON_(TOKEN|CLUSTER_TOKEN|SUPERVISED)/i;
// `$${env:NAME}` stands for the text `${env:NAME}`.
const referencePattern = /\$?\$\{env:([A-Za-z_][A-Za-z0-9_]*)\}/g;

/** `environment` without the variables that are for Kron alone. */
export function visibleTo(environment: Environment): Record<string, string> {
  const visible: Record<string, string> = {};
  for (const [name, value] of Object.entries(environment)) {
    if (value !== undefined && !ownPattern.test(name)) visible[name] = value;
  }
  return visible;
}

/** Whether `text` refers to a variable. */
export function hasReference(text: string): boolean {
  return [...text.matchAll(referencePattern)].some(([reference]) => !reference.startsWith("$$"));
}

/** The variables that `text` refers to, but that aren't available in `environment`. */
export function missingVariables(text: string, environment: Environment): string[] {
  return [...text.matchAll(referencePattern)].flatMap(([reference, name = ""]) =>
    reference.startsWith("$$") || (environment[name] !== undefined && !ownPattern.test(name)) ? [] : [name],
  );
}

/**
 * `text` with its references replaced. `what` names the option in the `KRON_OPTION_INVALID` that is thrown for a
 * variable that is not set.
 */
export function withReferences(text: string, environment: Environment, what: string): string {
  return text.replace(referencePattern, (reference, name: string) => {
    if (reference.startsWith("$$")) return reference.slice(1);
    const value = ownPattern.test(name) ? undefined : environment[name];
    if (value !== undefined) return value;
    throw new KronError("KRON_OPTION_INVALID", `Expected ${name} in the environment of the runtime, it is not set`, {
      hint: `${what} refers to it: set it in the environment of the runtime`,
      details: { variable: name, option: what },
    });
  });
}
