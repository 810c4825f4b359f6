/** A real worker loop for an `EngineRig`, over a transport that the test can hold up or cut. */

import { quiet } from "../../scripts/harness/quiet.ts";
import type { EngineWorkApi } from "../../src/api/workers/engine-work-api.ts";
import { TaskWorker } from "../../src/client/task-worker.ts";
import type { TaskDeclarations, WorkerTransport } from "../../src/client/worker-loop/transport.ts";
import type { Claim } from "../../src/contract/work-api.ts";
import { CallbackContext } from "../../src/handler/callback-context.ts";
import type { Callback } from "../../src/handler/run-context.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { executeCallback } from "../../src/runners/callback.ts";
import { systemRandom } from "../../src/system/system.ts";
import type { EngineRig } from "./engine-rig.ts";
import { WorkerRig } from "./worker-rig.ts";

/** An engine has one work API, however many workers it has. */
const apis = new WeakMap<object, EngineWorkApi>();
const never = new Promise<never>(() => undefined);
let lastId = 0;

export class RigWorker {
  /** Called with each poll's response, which it may delay, or lose by rejecting. */
  intercept: (claims: readonly Claim[]) => unknown = () => undefined;
  readonly #rig: EngineRig;
  readonly #id = `worker-${++lastId}`;
  /** Aborted to drop the requests that are in flight. */
  #connection = new AbortController();
  #halt: PromiseWithResolvers<void> | undefined;
  #isKilled = false;

  private constructor(rig: EngineRig) {
    this.#rig = rig;
  }

  /** Starts a worker whose tasks all have `handler`. */
  static async start(rig: EngineRig, declarations: TaskDeclarations, handler: Callback): Promise<RigWorker> {
    const worker = new RigWorker(rig);
    const loop = new TaskWorker({
      id: worker.#id,
      ...declarations,
      concurrency: 4,
      leaseMs: 30_000,
      transport: worker.#transport(),
      clock: rig.clock,
      random: systemRandom(),
      logger: quiet,
      execute(spec, done) {
        const context = new CallbackContext(spec, rig.clock, rig.output);
        if (!worker.#isKilled) executeCallback(handler, context, done, undefined);
        return context;
      },
    });

    await rig.settle(loop.register());
    loop.work();
    await rig.clock.settle();
    return worker;
  }

  /** Holds up its requests and their responses. */
  halt(): void {
    this.#halt ??= Promise.withResolvers();
  }

  async wake(): Promise<void> {
    this.#halt?.resolve();
    this.#halt = undefined;
    await this.#rig.clock.settle();
  }

  kill(): void {
    this.#isKilled = true;
    this.#connection.abort();
  }

  /** Fails the requests that are in flight, so that they're resent to the current engine. */
  async connect(): Promise<void> {
    this.#connection.abort();
    this.#connection = new AbortController();
    await this.#rig.clock.settle();
  }

  #transport(): WorkerTransport {
    const id = this.#id;
    return {
      register: ({ process, ...info }) => this.#call((api) => api.registerWorker({ ...info, tenant: null })),
      heartbeat: (_id, progress, holds) => this.#call((api) => api.heartbeat(id, null, progress, holds)),
      saveCursor: () => never,
      claim: async (request) => {
        const claims = await this.#call((api, signal) => api.claim({ ...request, signal }));
        await this.intercept(claims);
        return claims;
      },
      holdPrefetchSession: (session) => this.#call((api, signal) => api.holdPrefetchSession(null, session, signal)),
      report: (_id, reports, requestId) => this.#call((api) => api.report(id, undefined, reports, requestId)),
      close: async () => undefined,
    };
  }

  async #call<Response>(send: (api: EngineWorkApi, signal: AbortSignal) => Promise<Response>): Promise<Response> {
    await this.#whenAwake();
    const api = apis.getOrInsertComputed(this.#rig.engine, () => new WorkerRig(this.#rig).api);
    const { signal } = this.#connection;

    const response = Promise.withResolvers<Response>();
    const onCut = (): void => response.reject(new KronError("KRON_DISCONNECTED", "The connection was cut"));
    signal.addEventListener("abort", onCut);
    send(api, signal).then(response.resolve, response.reject);

    try {
      return await response.promise;
    } finally {
      signal.removeEventListener("abort", onCut);
      await this.#whenAwake();
    }
  }

  #whenAwake(): Promise<void> | undefined {
    return this.#isKilled ? never : this.#halt?.promise;
  }
}
