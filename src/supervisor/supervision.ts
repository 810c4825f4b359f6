/**
 * Settings that a supervisor passes to the app in one environment variable. Kron removes the variable when it is
 * loaded, so that child processes of the app do not count as instances.
 */

import { isPlainObject } from "../core/options/option-parser.ts";

/** How an app finds its supervisor. */
export interface Supervision {
  readonly dataDir: string;
  /** The number of the instance, from 0. */
  readonly instance: number;
  /** Identifies this process, also among earlier and later ones of the same instance. */
  readonly key: string;
}

/** The variable. It has a `Supervision` as JSON. */
export const supervisionVariable = "KRON_SUPERVISED";

/** Removes the variable from `environment` and reads it; undefined when it is missing or not from a supervisor. */
export function takeSupervision(environment: NodeJS.ProcessEnv): Supervision | undefined {
  const text = environment[supervisionVariable];
  delete environment[supervisionVariable];
  let value: unknown;
  try {
    value = JSON.parse(text ?? "");
  } catch {
    // A variable of another program with the same name.
  }
  if (!isPlainObject(value)) return undefined;
  const { dataDir, instance, key } = value;
  if (typeof dataDir !== "string" || typeof instance !== "number" || typeof key !== "string") return undefined;
  return { dataDir, instance, key };
}

/** As `takeSupervision` for this process. Also tells the code that the supervisor has loaded into it that it may have runs. */
export function joinSupervision(): Supervision | undefined {
  const supervision = takeSupervision(process.env);
  if (supervision !== undefined) (process as NodeJS.EventEmitter).emit(Symbol.for("kron.loaded"));
  return supervision;
}
