import { definitionKey } from "../core/model/items/definition-codec.ts";
import { type FindTask, optionsDerivedBy, withDerivedOptions } from "../core/options/derived-options.ts";
import { decodeValue } from "../core/values/encoded-value.ts";
import { type Registration, taskOf } from "../engine/commands/registration.ts";
import { ignoreErrors } from "../primitives/errors.ts";

/**
 * Derives the group and cost of a job or timer that was parsed without its task's functions. If one of them fails, the
 * engine decides whether it can do without.
 */
export function withTaskOptions(registration: Registration, findTask: FindTask): Registration {
  const task = taskOf(registration.definition);
  const known = task === undefined ? undefined : findTask(task);
  const given = { group: registration.group, cost: registration.definition.cost };
  if (optionsDerivedBy(known).every((option) => given[option] !== undefined)) return registration;

  const options = { ...given, task, payload: decodeValue(registration.payload) };
  const { group, cost } = ignoreErrors(() => withDerivedOptions(options, known)) ?? given;
  const definition = cost === undefined ? registration.definition : { ...registration.definition, cost };
  return { ...registration, group, definition, key: definitionKey(definition) };
}
