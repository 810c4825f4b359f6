/** Serves a runtime to the clients of its directory. Loaded when needed. */

import { methodNames, operations } from "../../api/contract/operations.ts";
import type { ServedRuntime } from "../../api/handlers/served-runtime.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import { IpcServer } from "../../ipc/server.ts";
import type { Logger, Random } from "../../ports.ts";
import { lazily } from "../../system/process/package-files.ts";

const serviceCode = lazily(() => import("../../api/handlers/service.ts"));
const appServiceCode = lazily(() => import("../../api/workers/app-service.ts"));

/**
 * Listens for clients of the runtime's directory, whose lock it must hold. `more`: additional methods. Rejects as `IpcServer.listen` does.
 */
export async function serveRuntime(
  runtime: Required<ServedRuntime>,
  logger: Logger,
  random: Random,
  more: readonly (readonly [name: string, method: IpcMethod])[] = [],
): Promise<IpcServer> {
  const { uuid, mode, realClock } = runtime;
  const methods = lazyMethods(runtime, logger);
  const cluster = runtime.cluster();
  return await IpcServer.listen(runtime.dataDir, {
    methods: new Map([...(cluster === undefined ? methods : byLeader(cluster, methods)), ...more]),
    identity: { uuid, mode },
    clock: realClock,
    random,
    logger,
    keepAlive: false,
  });
}

/** How long the asked node may take to receive a change that the leader has made. */
const caughtUpMs = 5_000;

/**
 * The `methods` of a node. The leader of the cluster makes changes of timers and runs. The node answers once it has the change itself, so
 * that the next read there shows it.
 */
function byLeader(cluster: ClusterControl, methods: Methods): Methods {
  const served = new Map(methods);
  // The leader does not learn who asked.
  const peer = { id: 0, pid: undefined, close: () => undefined };
  for (const name of methodNames) {
    const method = methods.get(name);
    if (method?.kind !== "unary") continue;
    cluster.answerRequests(name, async (params, signal) => method.call(params, { peer, signal }));
    if (!operations[name].byLeader) continue;
    const call: typeof method.call = async (params, about) => {
      if (cluster.isLeading) return method.call(params, about);
      const answer = await cluster.request(name, params);
      // The change was made, even if this node cannot see it yet.
      await cluster.catchUp(caughtUpMs).catch(() => undefined);
      return answer;
    };
    served.set(name, { kind: "unary", call });
  }
  return served;
}

type Methods = ReadonlyMap<string, IpcMethod>;
type MethodOf<Kind extends IpcMethod["kind"]> = Extract<IpcMethod, { kind: Kind }>;

/** The methods of `AppService`, besides `app.attach`. */
const appNames = [
  ...(["app.schedule", "app.register", "app.tasks", "app.notify", "app.alive"] as const),
  ...(["app.enqueue", "app.ready", "app.drain"] as const),
];

/** The methods of `runtime` by name. Their code is loaded with the first call. */
export function lazyMethods(runtime: Required<ServedRuntime>, logger: Logger): Map<string, IpcMethod> {
  let methods: Methods | undefined;
  const load = async (): Promise<Methods> => {
    const [{ serviceMethods }, { AppService }] = await Promise.all([serviceCode(), appServiceCode()]);
    // Another call may have created them while this one waited.
    if (methods === undefined) {
      const { attaching, engine, commands } = runtime;
      const apps = new AppService({ ...attaching, engine, commands, logger });
      attaching.begin(apps);
      methods = new Map([...serviceMethods(runtime), ...apps.methods()]);
    }
    return methods;
  };
  /** Calls `use` at once if the code is loaded, so that calls keep their order. */
  const withMethods = <Result>(use: (all: Methods) => Result | Promise<Result>): Result | Promise<Result> =>
    methods === undefined ? load().then(use) : use(methods);
  const find = <Kind extends IpcMethod["kind"]>(all: Methods, name: string) => all.get(name) as MethodOf<Kind>;
  const unary = (name: string): IpcMethod => ({
    kind: "unary",
    call: (params, call) => withMethods((all) => find<"unary">(all, name).call(params, call)),
  });
  const stream = (name: string): IpcMethod => ({
    kind: "stream",
    open: (params, to) => withMethods((all) => find<"stream">(all, name).open(params, to)),
  });
  const attach: IpcMethod = {
    kind: "link",
    open: (params, link, peer) => withMethods((all) => find<"link">(all, "app.attach").open(params, link, peer)),
  };
  return new Map([
    ...methodNames.map((name) => [name, operations[name].kind === "stream" ? stream(name) : unary(name)] as const),
    ...appNames.map((name) => [name, unary(name)] as const),
    ["app.attach", attach],
  ]);
}
