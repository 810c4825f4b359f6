/**
 * Uses a timer as a register with two fields, its payload and its timeout, which clients read and write concurrently.
 * The timer is never due. Writes are never retried, because a retry could take effect twice.
 */

import { parseAddresses } from "../../src/client/connection-options.ts";
import { type ApiRequest, HttpLink } from "../../src/client/http-link.ts";
import { parseDuration } from "../../src/core/time/duration.ts";
import type { TimerView } from "../../src/core/views/views.ts";
import { isKronError, type KronErrorCode } from "../../src/primitives/errors.ts";
import { HttpConnections } from "../../src/system/net/http-connections.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import type { Seeded } from "../support/seeded.ts";
import { type Call, CallRecorder, findViolation } from "./linearizability.ts";
import { waitMs } from "./server-cluster.ts";

/** An operation on the register. `PUT` sets both fields, and `PATCH` sets only the timeout. */
export type RegisterInput =
  | { readonly kind: "PUT"; readonly payload: number; readonly timeout: number }
  | { readonly kind: "PATCH"; readonly timeout: number }
  | { readonly kind: "DELETE" }
  | { readonly kind: "GET" };

/**
 * For a write, whether the timer existed (`unchanged` means it already had these values). For a read, the
 * `payload/timeout` it saw.
 */
export type RegisterOutput = "existed" | "unchanged" | "absent" | "not found" | `read ${number}/${number}`;
export type RegisterCall = Call<RegisterInput, RegisterOutput>;

const noTimer = "no timer";

/** Returns the register's state after a call, or undefined if the call's output is impossible in `state`. */
export function stepRegister(state: string, { input, output }: RegisterCall): string | undefined {
  const exists = state !== noTimer;
  const expectedRead = exists ? `read ${state}` : "not found";
  if (input.kind === "GET") return output === undefined || output === expectedRead ? state : undefined;
  if (output === "unchanged")
    return input.kind === "PUT" && state === `${input.payload}/${input.timeout}` ? state : undefined;
  if (output !== undefined && output !== (exists ? "existed" : "absent")) return undefined;
  if (input.kind === "PUT") return `${input.payload}/${input.timeout}`;
  if (input.kind === "DELETE" || !exists) return noTimer;
  return `${state.split("/")[0]}/${input.timeout}`;
}

/** Returns the first call that violates linearizability, if any. */
export function findRegisterViolation(calls: readonly RegisterCall[]): RegisterCall | undefined {
  return findViolation(calls, noTimer, stepRegister);
}

/** Errors that guarantee nothing changed, then errors that leave the outcome unknown. Any other error is a bug. */
const definiteErrors: readonly KronErrorCode[] = [
  "KRON_UNREACHABLE",
  "KRON_NOT_LEADER",
  "KRON_STOPPED",
  "KRON_DISK_FULL",
];
const indefiniteErrors: readonly KronErrorCode[] = [
  "KRON_DISCONNECTED",
  "KRON_REQUEST_TIMEOUT",
  "KRON_OUTCOME_UNKNOWN",
];
const deadlineMs = 8_000;
/**
 * Long enough that the timer is never due. It's recurring because, unlike a job, it can't be edited once it's
 * cancelled.
 */
const every = "365d";
const maxCalls = 100;
/** Each call with an unknown outcome doubles the checker's search space. */
const maxLostCalls = 5;
const pauseMs = 20;

type Recorder = CallRecorder<RegisterInput, RegisterOutput>;

/**
 * Clients that all use the same timer, writing through the leader and each reading from a different node. They move on
 * to a new timer periodically to keep the histories short.
 */
export class RegisterLoad {
  readonly #recorders: Recorder[] = [];
  readonly #random: Seeded;
  readonly #token: string;
  #number = 0;
  #isStopped = false;
  #clients: Promise<void>[];

  constructor(urls: readonly string[], token: string, random: Seeded) {
    this.#random = random;
    this.#token = token;
    this.#clients = urls.map((url, index) => this.#work(`client ${index + 1}`, urls, url));
    // `end` rethrows any error.
    Promise.all(this.#clients).catch(() => undefined);
  }

  /** Stops the clients and returns their calls, grouped by timer. Rejects if a client hit an unexpected error. */
  async end(): Promise<readonly (readonly RegisterCall[])[]> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
    return this.#recorders.map(({ calls }) => calls);
  }

  async #work(name: string, urls: readonly string[], url: string): Promise<void> {
    const connections = new HttpConnections();
    const deps = { connections, clock: systemClock(), random: systemRandom(), token: () => this.#token };
    const writes = new HttpLink({ ...deps, addresses: parseAddresses(urls) });
    const reads = new HttpLink({ ...deps, addresses: parseAddresses(url) });
    while (!this.#isStopped) {
      const recorder = this.#recorder();
      const input = this.#randomInput();
      const request = requestOf(`/v1/timers/register-${this.#recorders.length}`, input);
      const call = recorder.begin(name);
      const response = await send(input.kind === "GET" ? reads : writes, request);
      if (response === "unknown") call.endUnknown(input);
      else if (response !== "rejected") call.end(input, response);
      await waitMs(pauseMs);
    }
    connections.close();
  }

  #recorder(): Recorder {
    const last = this.#recorders.at(-1);
    if (last !== undefined && last.calls.length < maxCalls && last.lostCount < maxLostCalls) return last;
    const next: Recorder = new CallRecorder();
    this.#recorders.push(next);
    return next;
  }

  #randomInput(): RegisterInput {
    // Sometimes repeat the previous values, to cover writes that change nothing.
    if (this.#random.chance(0.8)) this.#number += 1;
    const [payload, timeout] = [this.#number, this.#number];
    const writes = [{ kind: "PUT", payload, timeout }, { kind: "PATCH", timeout }, { kind: "DELETE" }] as const;
    return this.#random.chance(0.5) ? { kind: "GET" } : this.#random.pick(writes);
  }
}

function requestOf(path: string, input: RegisterInput): ApiRequest {
  const { kind: method } = input;
  // Only reads are safe to retry. A retried write could land after another client's write.
  const request = { method, path, isRepeatable: method === "GET", deadlineMs };
  if (input.kind === "PUT") return { ...request, body: { every, task: "never", ...fields(input) } };
  return input.kind === "PATCH" ? { ...request, body: { timeout: input.timeout } } : request;
}

function fields({ payload, timeout }: { readonly payload: number; readonly timeout: number }): object {
  return { payload, timeout };
}

async function send(link: HttpLink, request: ApiRequest): Promise<RegisterOutput | "unknown" | "rejected"> {
  try {
    return outputOf(request.method, await link.request(request));
  } catch (error) {
    if (isKronError(error, "KRON_TIMER_NOT_FOUND") || isKronError(error, "KRON_TIMER_STATE")) return "absent";
    if (!isKronError(error)) throw error;
    if (definiteErrors.includes(error.code)) return "rejected";
    if (indefiniteErrors.includes(error.code)) return request.method === "GET" ? "rejected" : "unknown";
    throw error;
  }
}

function outputOf(method: ApiRequest["method"], response: unknown): RegisterOutput {
  if (method === "PATCH") return "existed";
  const { action, changed } = (response ?? {}) as { readonly action?: string; readonly changed?: boolean };
  if (method === "PUT") return action === "created" ? "absent" : action === "updated" ? "existed" : "unchanged";
  if (method === "DELETE") return changed === true ? "existed" : "absent";
  if (response === null || response === undefined) return "not found";
  const { state, payload, options } = response as TimerView;
  return state === "cancelled" ? "not found" : `read ${Number(payload)}/${parseDuration(options.timeout, "timeout")}`;
}
