/** Every route with every kind of token. The expected roles are listed here again. */

import { request } from "node:http";
import * as assert from "uvu/assert";
import { type Route, routes } from "../../../src/api/contract/routes.ts";
import { type Role, roles } from "../../../src/server/auth/identity.ts";
import { suite } from "../../support/suite.ts";
import { startRig } from "./http-rig.ts";
import { openTestApi } from "./open-api.ts";

const test = suite("http, access");

/** Readers may read and operators may make changes, except here. A token of a tenant is let in, too, unless it says `server`, or asks for the tenants. */
const exceptions: Readonly<Record<string, Role | "server" | "anyone">> = {
  registerWorker: "worker",
  heartbeat: "worker",
  poll: "worker",
  completeRuns: "worker",
  succeedRun: "worker",
  failRun: "worker",
  runProgress: "worker",
  joinCluster: "server",
  leaveCluster: "server",
  shutdown: "server",
  health: "anyone",
  readiness: "anyone",
};

const who: Readonly<Record<Role | "server" | "anyone", readonly Role[]>> = {
  anyone: roles,
  reader: ["admin", "operator", "reader"],
  operator: ["admin", "operator"],
  worker: ["admin", "worker"],
  server: ["admin"],
  admin: [],
  raft: [],
};

test("each route accepts only the roles that it is for", async () => {
  const inner = await openTestApi();
  // An admin is let in to all routes, this one too.
  const rig = await startRig({ api: { ...inner.api, shutdown: () => undefined } });
  try {
    for (const route of Object.values(routes)) await checkRoute(rig.port, route);
  } finally {
    await rig.close();
    await inner.close();
  }
});

test.run();

async function checkRoute(port: number, route: Route): Promise<void> {
  const name = route.id;
  const rule = exceptions[name] ?? (route.method === "GET" ? "reader" : "operator");
  assert.is(await judged(port, route, undefined), rule === "anyone" ? "in" : 401, `${name} without a token`);
  for (const role of roles) {
    for (const tenant of ["", "@acme"]) {
      const isIn = who[rule].includes(role) && ((rule !== "server" && name !== "listTenants") || tenant === "");
      assert.is(await judged(port, route, `${role}${tenant}`), isIn ? "in" : 403, `${name} as ${role}${tenant}`);
    }
  }
}

/** The status of a refusal for this caller; "in" for any other result. */
function judged(port: number, { method, path }: Route, token: string | undefined): Promise<number | "in"> {
  const headers = {
    "content-type": "application/json",
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
  };
  return new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port, method, path: path.replaceAll(/:\w+/g, "none"), headers, agent: false };
    const sent = request(options, ({ statusCode = 0 }) => {
      resolve(statusCode === 401 || statusCode === 403 ? statusCode : "in");
      // Events never end.
      sent.destroy();
    });
    sent.once("error", reject);
    // No route takes this member, so nothing is changed where a body is asked for.
    sent.end(method === "GET" || method === "DELETE" ? undefined : '{"no_such_member":true}');
  });
}
