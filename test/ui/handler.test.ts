import { equal, is, ok } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { type Operation, operations } from "../../src/api/contract/operations.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { VirtualClock } from "../../src/testing.ts";
import { allowedOperations, Handler, type Viewer } from "../../src/ui/handler.ts";
import { suite } from "../support/suite.ts";

const test = suite("dashboard handler");

/** A dashboard whose operations return their input. */
class Dashboard {
  viewer: Viewer | undefined = { name: "ann", canChange: true, tenant: "acme" };
  readonly clock = new VirtualClock();
  readonly #handler = new Handler<undefined>({
    login: "token",
    hostNames: undefined,
    clock: this.clock,
    logger: quiet,
    about: () => ({ title: "shop", source: "/srv/shop" }),
    authenticate: () => this.viewer ?? Promise.reject(new KronError("KRON_UNAUTHORIZED", "The token was revoked")),
    execute: async (_name, input) => input,
  });

  post(query: string, body: object = {}) {
    return this.#handler.handle({
      native: undefined,
      method: "POST",
      query: new URLSearchParams(query),
      header: (name) => (name === "x-kron" ? "1" : undefined),
      json: async () => body,
      signal: new AbortController().signal,
    });
  }

  async read(query: string, body?: object): Promise<Record<string, unknown>> {
    const response = await this.post(query, body);
    is(response.status, 200, String(response.body));
    return JSON.parse(String(response.body));
  }

  async openPulse(): Promise<AsyncGenerator<string, void>> {
    const { status, body } = await this.post("pulse");
    is(status, 200);

    const pulses = body as AsyncGenerator<string, void>;
    await pulses.next();
    return pulses;
  }
}

test("a tenant's user can't call server-wide operations, or see where the data is", async () => {
  const dashboard = new Dashboard();
  const serverWide = allowedOperations.filter((name) => (operations[name] as Operation).scope === "server");

  ok(serverWide.includes("tenant.list"));
  for (const name of serverWide) is((await dashboard.post(`call=${name}`)).status, 403, name);
  is((await dashboard.read("session")).source, null);
});

test("a body can't grant its sender anything", async () => {
  const dashboard = new Dashboard();

  is((await dashboard.read("call=all.pause", { tenant: "rival" })).tenant, "acme");
  equal((await dashboard.read("call=timer.trigger", { id: "a", targets: ["command"] })).targets, ["task", "callback"]);
  is((await dashboard.post("call=job.update", { id: "a", options: { task: "other" } })).status, 400);
});

test("rejects a call whose token is revoked while its body arrives", async () => {
  const dashboard = new Dashboard();
  const response = dashboard.post("call=all.pause");
  dashboard.viewer = undefined;

  is((await response).status, 401);
});

test("a stream ends when its user moves to another tenant", async () => {
  const dashboard = new Dashboard();
  const next = (await dashboard.openPulse()).next();
  dashboard.viewer = { name: "ann", canChange: true, tenant: "rival" };
  await dashboard.clock.advance("1s");

  is((await next).done, true);
});

test("finished calls and streams don't count toward the limits", async () => {
  const dashboard = new Dashboard();

  for (let count = 0; count < 300; count++) {
    await dashboard.read("call=overview");
    await (await dashboard.openPulse()).return();
  }
});

test.run();
