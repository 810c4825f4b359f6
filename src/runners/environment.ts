/**
 * Filters the environment that child processes inherit, and resolves references such as `${env:TOKEN}` in timer
 * definitions. References are resolved for every attempt, so that their values aren't stored with the timer.
 */

import { KronError } from "../primitives/errors.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** Variables that are private to Kron: its tokens, and the supervisor's address. */
const privatePattern = /^KRON_(TOKEN|CLUSTER_TOKEN|SUPERVISED)/i;
// `$${env:NAME}` is an escape for the literal `${env:NAME}`.
const referencePattern = /\$?\$\{env:([A-Za-z_][A-Za-z0-9_]*)\}/g;

/** Returns `environment` without Kron's private variables. */
export function inheritableEnvironment(environment: Environment): Record<string, string> {
  const visible: Record<string, string> = {};
  for (const [name, value] of Object.entries(environment)) {
    if (value !== undefined && !privatePattern.test(name)) visible[name] = value;
  }
  return visible;
}

/** Whether `text` refers to an environment variable. */
export function hasReference(text: string): boolean {
  return [...text.matchAll(referencePattern)].some(([reference]) => !reference.startsWith("$$"));
}

/** Returns the values of the variables that `text` refers to. */
export function referencedValues(text: string, environment: Environment): string[] {
  return [...text.matchAll(referencePattern)].flatMap(([reference, name = ""]) =>
    reference.startsWith("$$") ? [] : (environment[name] ?? []),
  );
}

/** Returns the variables that `text` refers to but that aren't available in `environment`. */
export function missingVariables(text: string, environment: Environment): string[] {
  return [...text.matchAll(referencePattern)].flatMap(([reference, name = ""]) =>
    reference.startsWith("$$") || (environment[name] !== undefined && !privatePattern.test(name)) ? [] : [name],
  );
}

/**
 * Replaces the references in `text` with their values. Throws `KRON_OPTION_INVALID`, naming the option `optionName`, if
 * a variable isn't set or is private to Kron.
 */
export function resolveReferences(text: string, environment: Environment, optionName: string): string {
  return text.replace(referencePattern, (reference, name: string) => {
    if (reference.startsWith("$$")) return reference.slice(1);

    const details = { variable: name, option: optionName };
    if (privatePattern.test(name)) {
      throw new KronError("KRON_OPTION_INVALID", `Environment variable ${name} is private to Kron`, {
        hint: `${optionName} refers to it. Use a variable whose name doesn't start with KRON_`,
        details,
      });
    }

    const value = environment[name];
    if (value !== undefined) return value;
    throw new KronError("KRON_OPTION_INVALID", `Environment variable ${name} is not set`, {
      hint: `${optionName} refers to it. Set it in the environment of the process that runs Kron`,
      details,
    });
  });
}
