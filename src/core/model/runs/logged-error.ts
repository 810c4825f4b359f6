/** Converts thrown values to and from the size-limited form stored in the log. */

import { describe } from "../../../primitives/describe.ts";
import { isKronErrorCode, KronError } from "../../../primitives/errors.ts";
import { pluralize } from "../../../text/format.ts";
import { typeTagOf } from "../../values/built-ins.ts";
import { copyValue, encodeValue } from "../../values/encoded-value.ts";

/** An error's details: plain data of up to `maxDetailsBytes`. */
export type LoggedDetails = Readonly<Record<string, unknown>>;

/** An error as stored in the log. The stack and code are null if absent. */
export type LoggedError = readonly [
  name: string,
  message: string,
  stack: string | null,
  code: string | null,
  details?: LoggedDetails,
];

/** Returns an error's fields by name. */
export function errorFields([name, message, stack, code, details]: LoggedError) {
  return { name, message, stack, code, details };
}

/** The size limit for an error's details, in msgpack bytes. Properties that don't fit are dropped. */
export const maxDetailsBytes = 2_048;

const maxNameChars = 200;
const maxMessageChars = 4_096;
const maxStackChars = 16_384;
const maxDetailsProperties = 64;
const maxInnerErrors = 8;

/**
 * The property through which an error controls retries. Unlike `name` and `details`, a subclass can't override it by
 * accident.
 */
export const retryInstruction = Symbol.for("kron.retryInstruction");

/** Captures the name, message, stack, code, and `details` of any thrown value. Never throws. */
export function toLoggedError(thrown: unknown): LoggedError {
  try {
    if (!isError(thrown)) return ["Error", truncate(formatThrown(thrown), maxMessageChars), null, null];

    const { code, [retryInstruction]: instruction } = thrown as { code?: unknown; [retryInstruction]?: unknown };
    const details = detailsOf(thrown);
    const base = [
      truncate(String(thrown.name), maxNameChars),
      truncate(withCause(thrown), maxMessageChars),
      typeof thrown.stack === "string" ? truncate(thrown.stack, maxStackChars) : null,
      typeof code === "string" ? truncate(code, maxNameChars) : null,
    ] as const;
    const logged: LoggedError = details === undefined ? base : [...base, details];
    return isLoggedDetails(instruction) ? withInstruction(logged, instruction) : logged;
  } catch {
    // A getter or proxy trap threw.
    return ["Error", "The thrown value could not be read", null, null];
  }
}

/** Adds `instruction` to the error's details. It goes first, so that it survives if the details have to be trimmed. */
export function withInstruction(
  [name, message, stack, code, details]: LoggedError,
  instruction: LoggedDetails,
): LoggedError {
  return [name, message, stack, code, trimDetails({ ...instruction, ...details, ...instruction })];
}

/** Returns `error` with the second error's details, if there are any. */
export function withDetailsOf(error: LoggedError, other: LoggedError): LoggedError {
  const { details } = errorFields(other);
  if (details === undefined) return error;
  const [name, message, stack, code] = error;
  return [name, message, stack, code, details];
}

/** Whether a value can be stored as an error's details. */
export function isLoggedDetails(value: unknown): value is LoggedDetails {
  try {
    if (!isRecord(value)) return false;
    encodeValue(value, "details", maxDetailsBytes);
    return true;
  } catch {
    return false;
  }
}

/** Returns a copy of details that have passed `isLoggedDetails`. */
export function copyDetails(details: LoggedDetails): LoggedDetails {
  return copyValue(details, "details", maxDetailsBytes) as LoggedDetails;
}

function detailsOf(error: Error): LoggedDetails | undefined {
  try {
    const { details } = error as { details?: unknown };
    if (!isRecord(details)) return undefined;
    const copy = copyDetails(isLoggedDetails(details) ? details : trimDetails(details));
    // Check the copy too, because a getter can return a different value each time.
    return isLoggedDetails(copy) && Object.keys(copy).length > 0 ? copy : undefined;
  } catch {
    // Unreadable details shouldn't cost us the error itself.
    return undefined;
  }
}

/** Keeps as many plain-data properties as fit, in order. */
function trimDetails(details: Readonly<Record<string, unknown>>): Record<string, unknown> {
  let trimmed: Record<string, unknown> = {};
  for (const [name, property] of Object.entries(details).slice(0, maxDetailsProperties)) {
    const candidate = { ...trimmed, [name]: property };
    if (isLoggedDetails(candidate)) trimmed = candidate;
  }
  return trimmed;
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && typeTagOf(value) === "[object Object]";
}

/** Rebuilds an `Error` from its logged form. The inverse of `toLoggedError`. */
export function fromLoggedError([name, message, stack, code, details]: LoggedError): Error {
  const isKronCode = code !== null && isKronErrorCode(code);
  const options = details === undefined ? {} : { details };
  const error = isKronCode ? new KronError(code, message, options) : new Error(message);

  error.name = name;
  Object.defineProperty(error, "stack", { value: stack ?? undefined, configurable: true, writable: true });
  if (!isKronCode) Object.assign(error, { ...(code !== null && { code }), ...(details !== undefined && { details }) });
  return error;
}

/** Also recognizes errors from other realms, such as `vm` contexts, where `instanceof` fails. */
export function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === "[object Error]";
}

function withCause(error: Error): string {
  const { cause } = error;
  return isError(cause) ? `${messageOf(error)} (cause: ${messageOf(cause)})` : messageOf(error);
}

/** Appends an `AggregateError`'s inner messages, since its own is often empty. */
function messageOf(error: Error): string {
  const { message, errors } = error as { message: unknown; errors?: unknown };
  if (!Array.isArray(errors)) return String(message);
  const inner = errors.slice(0, maxInnerErrors).filter(isError);
  return [message, ...inner.map((innerError) => innerError.message)].filter((text) => text !== "").join("; ");
}

function formatThrown(thrown: unknown): string {
  if (typeof thrown === "string") return thrown;
  if (thrown === null || typeof thrown !== "object") return String(thrown);

  // The message goes first, so that it survives truncation.
  const value =
    "message" in thrown && !("toJSON" in thrown) ? Object.assign({ message: thrown.message }, thrown) : thrown;
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    // It contains a bigint or a cycle.
    return JSON.stringify(Object.fromEntries(Object.entries(value).map(([name, field]) => [name, flatten(field)])));
  }
}

function flatten(field: unknown): unknown {
  if (typeof field === "bigint") return String(field);
  return typeof field === "object" ? describe(field) : field;
}

/** Truncates at a code point boundary, and says how much was omitted. */
function truncate(text: string, maxChars: number): string {
  if (text.length <= maxChars) return text.toWellFormed();
  // The string is longer than the limit, so this index exists.
  const isPairSplit = (text.codePointAt(maxChars - 1) as number) > 0xffff;
  const length = isPairSplit ? maxChars - 1 : maxChars;
  return `${text.slice(0, length).toWellFormed()}… (${pluralize(text.length - length, "more character")})`;
}
