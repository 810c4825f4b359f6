/**
 * Between Kron's own processes, renamed error codes keep the names that they had in 1.0.0-rc.1. A process acts on these
 * codes, and one of the names now means something else, so both ends of a connection must agree.
 */

import type { KronError, KronErrorCode } from "./errors.ts";

const renamedCodes: readonly { readonly code: KronErrorCode; readonly wireCode: string }[] = [
  { code: "KRON_BACKLOG_FULL", wireCode: "KRON_QUEUE_FULL" },
  { code: "KRON_TOO_MANY_WRITES", wireCode: "KRON_BACKLOG_FULL" },
  { code: "KRON_REQUEST_TIMEOUT", wireCode: "KRON_DEADLINE" },
];

interface CodedError {
  readonly code: string;
  readonly details: KronError["details"];
}

/** rc.1 had one code for the backlog and the other limits, so a flag in the details tells them apart. */
export function toWireError({ code, details }: KronError): CodedError {
  if (code === "KRON_LIMIT_REACHED") return { code: "KRON_QUEUE_FULL", details: { ...details, isFixedLimit: true } };
  return { code: toWireCode(code), details };
}

export function fromWireError(wireCode: string, wireDetails: KronError["details"]): CodedError {
  const { isFixedLimit, ...details } = wireDetails ?? {};
  if (isFixedLimit !== true) return { code: fromWireCode(wireCode), details: wireDetails };
  return { code: "KRON_LIMIT_REACHED", details: Object.keys(details).length === 0 ? undefined : details };
}

export function toWireCode(code: string): string {
  return renamedCodes.find((each) => each.code === code)?.wireCode ?? code;
}

export function fromWireCode(wireCode: string): string {
  return renamedCodes.find((each) => each.wireCode === wireCode)?.code ?? wireCode;
}
