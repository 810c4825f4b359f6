/**
 * Calls every route with every kind of token. The expected roles are deliberately restated here rather than imported.
 */

import { request } from "node:http";
import * as assert from "uvu/assert";
import { type Route, routes } from "../../../src/contract/routes.ts";
import { type Role, roles } from "../../../src/core/state/tokens.ts";
import { suite } from "../../support/suite.ts";
import { startRig } from "./http-rig.ts";
import { openTestApi } from "./test-api.ts";

const test = suite("HTTP access control");

/**
 * Routes that don't follow the default of `reader` for GET and `operator` for everything else. Tenant tokens are also
 * accepted, except on `server` routes and `listTenants`.
 */
const exceptions: Readonly<Record<string, Role | "server" | "anyone">> = {
  registerWorker: "worker",
  heartbeat: "worker",
  poll: "worker",
  holdPrefetchSession: "worker",
  completeRuns: "worker",
  succeedRun: "worker",
  failRun: "worker",
  snoozeRun: "worker",
  runProgress: "worker",
  listRunDependencies: "worker",
  invokeRunChildren: "worker",
  saveRunCursor: "worker",
  joinCluster: "server",
  leaveCluster: "server",
  shutdown: "server",
  health: "anyone",
  readiness: "anyone",
};

const allowedRoles: Readonly<Record<Role | "server" | "anyone", readonly Role[]>> = {
  anyone: roles,
  reader: ["admin", "operator", "reader"],
  operator: ["admin", "operator"],
  worker: ["admin", "worker"],
  server: ["admin"],
  admin: [],
  raft: [],
};

test("each route accepts only its intended roles", async () => {
  const inner = await openTestApi();
  // Stub out shutdown, because the admin token is allowed to call it.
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
  assert.is(await accessResult(port, route, undefined), rule === "anyone" ? "allowed" : 401, `${name} without a token`);
  for (const role of roles) {
    for (const tenant of ["", "@acme"]) {
      const isAllowed =
        allowedRoles[rule].includes(role) && ((rule !== "server" && name !== "listTenants") || tenant === "");
      assert.is(
        await accessResult(port, route, `${role}${tenant}`),
        isAllowed ? "allowed" : 403,
        `${name} as ${role}${tenant}`,
      );
    }
  }
}

/** Returns 401 or 403 if the caller is denied, and "allowed" for any other response. */
function accessResult(port: number, { method, path }: Route, token: string | undefined): Promise<number | "allowed"> {
  const headers = {
    "content-type": "application/json",
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
  };
  return new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port, method, path: path.replaceAll(/:\w+/g, "none"), headers, agent: false };
    const sent = request(options, ({ statusCode = 0 }) => {
      resolve(statusCode === 401 || statusCode === 403 ? statusCode : "allowed");
      // The event stream never ends on its own.
      sent.destroy();
    });
    sent.once("error", reject);
    // No route accepts this field, so routes that take a body change nothing.
    sent.end(method === "GET" || method === "DELETE" ? undefined : '{"no_such_field":true}');
  });
}
