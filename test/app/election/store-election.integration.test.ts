import { is } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { StoreElection } from "../../../src/app/election/store-election.ts";
import { parseKronOptions } from "../../../src/config/kron-options.ts";
import { parseStore } from "../../../src/config/store-options.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import type { IpcClient } from "../../../src/ipc/client.ts";
import type { PostgresJournal } from "../../../src/postgres/postgres-journal.ts";
import { StoreNode } from "../../../src/postgres/store-node.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { TargetGuard } from "../../../src/runners/target-guard.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { codeOf, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("store leadership at startup");

test.skipRest(postgresMissing);

let server: PostgresServer;
test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});
test.after(() => server.remove());

const prepare = async (schema: string) => {
  const { url } = server;
  const store = parseStore({ url, schema, lease: "2s" });
  const node = await StoreNode.open(store, {
    clock: systemClock(),
    random: systemRandom(),
  });
  const logged: string[] = [];
  const info = (fields: { schema?: string }, message: string): void => void logged.push(`${fields.schema}: ${message}`);
  const deps = {
    // A custom clock keeps the engine in this thread, where it uses `node`.
    settings: parseKronOptions({ store: { url }, clock: systemClock(), logger: { ...quiet, info } }),
    recurrences: new Recurrences(systemZones()),
    events: new EventHub({ has: () => false, emit: noop }),
    guard: new TargetGuard([]),
    isService: false,
    phase: () => "starting" as const,
    drainMs: () => 0,
    shutdown: noop,
  };
  return { store, node, deps, logged };
};

test("reacquires leadership if the lease is lost during startup", async () => {
  const { store, node, deps, logged } = await prepare("lost");
  const { lockJournal } = node;
  let openCount = 0;
  const openLate: typeof lockJournal = async (...args) => {
    const journal = (await lockJournal(...args)) as Awaited<ReturnType<typeof PostgresJournal.lock>>;
    openCount += 1;
    if (openCount === 1) journal.lease.lose("The lease expired while the state was loading");
    return journal;
  };
  Object.assign(node, { lockJournal: openLate });
  const runtime = await new StoreElection(store, node, deps).join(new AbortController().signal);
  await until(() => openCount === 2 && runtime.hasEngine, "the runtime is the leader again");
  await runtime.closeNow();
  is(logged.slice(-2).join(), "lost: The engine has started,lost: The engine has stopped");
});

test("a call that runs out of time doesn't pass on the last leader's reason for leaving", async () => {
  const { store, node, deps } = await prepare("leaving");
  const election = new StoreElection(store, node, deps);
  const dial = election.dial;
  let failure: KronError;
  const onAttached = async (client: IpcClient) => void Object.assign(client, { call: () => Promise.reject(failure) });
  Object.assign(election, { dial: async () => ({ ...(await dial()), onAttached }) });
  const runtime = await election.join(new AbortController().signal);
  Object.assign(election, { callTimeoutMs: 0 });

  const codes = new Set<unknown>();
  for (const code of ["KRON_NOT_LEADER", "KRON_STOPPED", "KRON_DISCONNECTED"] as const) {
    failure = new KronError(code, "The leader is leaving");
    codes.add(await codeOf(() => runtime.ready()));
  }
  await runtime.closeNow();

  is([...codes].join(), "KRON_UNREACHABLE");
});

test.run();
