/** Converts a thrown value to the form in which the log keeps it, with limited sizes. */

import { isKronErrorCode, KronError } from "../../primitives/errors.ts";
import { checkPayload, copyPayload } from "./payload.ts";
import type { LoggedDetails, LoggedError } from "./record.ts";

/** The largest size of an error's details as msgpack. Members that do not fit are left out. */
export const detailsBytesMax = 2_048;

const nameCharsMax = 200;
const messageCharsMax = 4_096;
const stackCharsMax = 16_384;
const detailsMembersMax = 64;
const innerErrorsMax = 8;

/** The member in which an error says whether and when to retry. A subclass cannot replace it by accident, unlike `name` and `details`. */
export const retryInstruction = Symbol.for("kron.retryInstruction");

/** Name, message, stack, code and `details` of `thrown`, which may be anything. Never throws. */
export function toLoggedError(thrown: unknown): LoggedError {
  try {
    if (!isError(thrown)) return ["Error", cut(describe(thrown), messageCharsMax), null, null];
    const { code, [retryInstruction]: instruction } = thrown as { code?: unknown; [retryInstruction]?: unknown };
    const details = detailsOf(thrown);
    const base = [
      cut(String(thrown.name), nameCharsMax),
      cut(withCause(thrown), messageCharsMax),
      typeof thrown.stack === "string" ? cut(thrown.stack, stackCharsMax) : null,
      typeof code === "string" ? cut(code, nameCharsMax) : null,
    ] as const;
    const logged: LoggedError = details === undefined ? base : [...base, details];
    return isLoggedDetails(instruction) ? withInstruction(logged, instruction) : logged;
  } catch {
    // A getter or proxy of the thrown object failed.
    return ["Error", "The thrown value could not be read", null, null];
  }
}

/** The error with `instruction` in its details. It comes first there, as details that do not fit are left out at the end. */
export function withInstruction(
  [name, message, stack, code, details]: LoggedError,
  instruction: LoggedDetails,
): LoggedError {
  return [name, message, stack, code, fittingMembers({ ...instruction, ...details, ...instruction })];
}

/** `error` with the details of another one, if that has any. */
export function withDetailsOf(error: LoggedError, { 4: details }: LoggedError): LoggedError {
  if (details === undefined) return error;
  const [name, message, stack, code] = error;
  return [name, message, stack, code, details];
}

/** Whether the log accepts a value as the details of an error. */
export function isLoggedDetails(value: unknown): value is LoggedDetails {
  try {
    if (!isRecord(value)) return false;
    checkPayload(value, "details", detailsBytesMax);
    return true;
  } catch {
    return false;
  }
}

function detailsOf(error: Error): LoggedDetails | undefined {
  try {
    const { details } = error as { details?: unknown };
    if (!isRecord(details)) return undefined;
    const copy = isLoggedDetails(details) ? copyPayload(details) : copyPayload(fittingMembers(details));
    // A getter may return another value to the copy than to the check.
    return isLoggedDetails(copy) && Object.keys(copy).length > 0 ? copy : undefined;
  } catch {
    // Details that cannot be read are no reason to lose the error itself.
    return undefined;
  }
}

/** The first members that are plain data and fit together. */
function fittingMembers(details: Readonly<Record<string, unknown>>): Record<string, unknown> {
  let kept: Record<string, unknown> = {};
  for (const [name, member] of Object.entries(details).slice(0, detailsMembersMax)) {
    const more = { ...kept, [name]: member };
    if (isLoggedDetails(more)) kept = more;
  }
  return kept;
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/** A logged error as an `Error` again; `toLoggedError` reverses this. */
export function fromLoggedError([name, message, stack, code, details]: LoggedError): Error {
  const isOurs = code !== null && isKronErrorCode(code);
  const error = isOurs ? new KronError(code, message, details === undefined ? {} : { details }) : new Error(message);
  error.name = name;
  Object.defineProperty(error, "stack", { value: stack ?? undefined, configurable: true, writable: true });
  if (!isOurs) Object.assign(error, { ...(code !== null && { code }), ...(details !== undefined && { details }) });
  return error;
}

/** An `Error` of this realm or of another, such as a `vm` context, where `instanceof` does not know it. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === "[object Error]";
}

function withCause(error: Error): string {
  const { cause } = error;
  return isError(cause) ? `${messageOf(error)} (cause: ${messageOf(cause)})` : messageOf(error);
}

/** The message, followed by those of the errors in an `AggregateError`, whose own message is often empty. */
function messageOf(error: Error): string {
  const { message, errors } = error as { message: unknown; errors?: unknown };
  if (!Array.isArray(errors)) return String(message);
  const inner = errors.slice(0, innerErrorsMax).filter(isError);
  return [message, ...inner.map((one) => one.message)].filter((text) => text !== "").join("; ");
}

function describe(thrown: unknown): string {
  if (typeof thrown === "string") return thrown;
  if (thrown === null || typeof thrown !== "object") return String(thrown);
  return JSON.stringify(thrown) ?? String(thrown);
}

/** Cut between code points, with a note of what is missing. */
function cut(text: string, charsMax: number): string {
  if (text.length <= charsMax) return wellFormed(text);
  // The text is longer, so there is a code point.
  const isPairSplit = (text.codePointAt(charsMax - 1) as number) > 0xffff;
  const length = isPairSplit ? charsMax - 1 : charsMax;
  return `${wellFormed(text.slice(0, length))}… (${text.length - length} more characters)`;
}

/** Lone surrogates cannot be written as UTF-8 and read back, so each becomes U+FFFD. */
export function wellFormed(text: string): string {
  return text.replace(/[\uD800-\uDBFF](?![\uDC00-\uDFFF])|(?<![\uD800-\uDBFF])[\uDC00-\uDFFF]/g, "\uFFFD");
}
