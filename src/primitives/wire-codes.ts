/**
 * Between Kron's own processes, three error codes keep the names that they had in 1.0.0-rc.1. A process acts on these
 * codes, and one of the names now means something else, so both ends of a connection must agree.
 */

import type { KronErrorCode } from "./errors.ts";

const renamedCodes: readonly { readonly code: KronErrorCode; readonly wireCode: string }[] = [
  { code: "KRON_BACKLOG_FULL", wireCode: "KRON_QUEUE_FULL" },
  { code: "KRON_TOO_MANY_WRITES", wireCode: "KRON_BACKLOG_FULL" },
  { code: "KRON_REQUEST_TIMEOUT", wireCode: "KRON_DEADLINE" },
];

export function toWireCode(code: string): string {
  return renamedCodes.find((each) => each.code === code)?.wireCode ?? code;
}

export function fromWireCode(wireCode: string): string {
  return renamedCodes.find((each) => each.wireCode === wireCode)?.code ?? wireCode;
}
