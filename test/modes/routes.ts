/** The ways that an app's calls can reach each deployment's engine. The handlers always stay in the deployment. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Client } from "../../src/client/client.ts";
import type { TenantKron } from "../../src/kron.ts";
import { Database } from "../../src/postgres/database.ts";
import type { TestKron } from "../../src/testing.ts";
import { type Deployment, type Mode, stopAll, type Variant } from "../support/modes.ts";
import { createKron } from "../support/runtimes.ts";
import type { Kron, WithinTransaction } from "../support/shipped.ts";

/** One tenant's view of a route. */
export interface Callers {
  /** Creates jobs and timers. */
  readonly writer: WithinTransaction;
  /** Makes every other call. */
  readonly kron: Pick<TenantKron, "jobs" | "timers" | "queue">;
  /** Makes the calls that a tenant may not. Later scripts see their effects. */
  readonly operator: Pick<TenantKron, "queue">;
  /** Stands in for the moment between two calls, if the clock is virtual. */
  tick?(): void;
  close?(): unknown;
}

export interface Connection {
  callersOf(tenant: string): Callers;
  close?(): Promise<void>;
}

export interface Route {
  readonly name: string;
  readonly hasOutbox: boolean;
  open(deployment: Deployment): Promise<Connection>;
}

export const direct: Route = {
  name: "direct calls",
  hasOutbox: false,
  open: async ({ kron }) => ({
    callersOf: (tenant) => ({
      ...callersOf(kron, kron, tenant),
      tick: () => (kron as Kron & Partial<Pick<TestKron, "clock">>).clock?.tick(),
    }),
  }),
};

const client: Route = {
  name: "a Client",
  hasOutbox: false,
  open: async ({ httpUrl = "", storage, token: given }) => ({
    callersOf(tenant) {
      const token = given ?? readFileSync(join(storage.dataDir as string, "kron.cluster-token"), "utf8").trim();
      const kron = new Client(httpUrl, { token, tenant });
      const operator = new Client(httpUrl, { token });
      return {
        writer: kron,
        kron,
        operator,
        close: () => Promise.all([kron.close(), operator.close()]),
      } as unknown as Callers;
    },
  }),
};

const producer: Route = {
  name: "a producer",
  hasOutbox: true,
  async open(deployment) {
    const kron = await startProducer(deployment);
    return { callersOf: (tenant) => callersOf(kron, kron, tenant), close: () => kron.shutdown() };
  },
};

const twoProducers: Route = {
  name: "two producers",
  hasOutbox: true,
  async open(deployment) {
    const instances = await Promise.all([startProducer(deployment), startProducer(deployment)]);
    return { callersOf: (tenant) => callersOf(...instances, tenant), close: () => stopAll(instances) };
  },
};

const transactions: Route = {
  name: "transactions",
  hasOutbox: true,
  async open({ kron, storage }) {
    const database = Database.open((storage.store ?? storage.outbox) as string);
    return {
      callersOf: (tenant) => ({
        ...callersOf(kron, kron, tenant),
        writer: createWriter((write) => database.transaction((query) => write(kron.tenant(tenant).within(query)))),
      }),
      close: () => database.close(),
    };
  },
};

/** Every other write is direct, so it could overtake the row before it. */
const mixed: Route = {
  name: "transactions between direct calls",
  hasOutbox: true,
  async open(deployment) {
    const connection = await transactions.open(deployment);
    return {
      ...connection,
      callersOf(tenant) {
        const { writer, ...callers } = connection.callersOf(tenant);
        let turn = 0;
        return {
          ...callers,
          writer: createWriter((write) => write(turn++ % 2 ? deployment.kron.tenant(tenant) : writer)),
        };
      },
    };
  },
};

const routesByMode: Partial<Record<Mode | Variant, readonly Route[]>> = {
  embedded: [{ ...producer, hasOutbox: false }],
  "postgres server": [direct, client],
  server: [direct, client],
  "postgres leader": [direct, producer, twoProducers],
  "postgres follower": [direct, transactions, mixed],
  "separate outbox": [twoProducers, mixed],
};

/** Returns the routes to compare with direct calls in embedded mode. */
export function routesOf(mode: Mode | Variant): readonly Route[] {
  return routesByMode[mode] ?? [direct];
}

function callersOf(writer: Kron, kron: Kron, tenant: string): Callers {
  return { writer: writer.tenant(tenant), kron: kron.tenant(tenant), operator: kron };
}

async function startProducer({ storage }: Deployment): Promise<Kron> {
  const kron = createKron({ dataDir: undefined, ...storage, role: "producer" });
  await kron.start();
  return kron;
}

/** Returns a writer that passes each call to `send`, which decides where to make it. */
function createWriter(send: (write: (writer: WithinTransaction) => Promise<unknown>) => unknown): WithinTransaction {
  const methods = (["enqueue", "enqueueMany", "schedule"] as const).map((name) => [
    name,
    (...args: unknown[]) => send((writer) => Reflect.apply(writer[name], writer, args)),
  ]);
  return Object.fromEntries(methods);
}
