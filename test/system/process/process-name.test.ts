import * as assert from "uvu/assert";
import { processName } from "../../../src/system/process/process-name.ts";
import { suite } from "../../support/suite.ts";

const test = suite("process name");

function nameOf(script: string, env: Record<string, string> = {}, host = "web-1", title = "node"): string {
  const { name, host: shownHost } = processName(
    { env, argv: ["/usr/bin/node", script], argv0: "node", title, platform: "linux", pid: 7 },
    host,
  );
  return `${name}@${shownHost}`;
}

test("processName() uses the environment, process title, package name or script name", () => {
  const shop = { npm_package_name: "shop" };
  assert.equal(
    [
      nameOf("/srv/shop/worker.mjs"),
      nameOf("/srv/shop/worker.mjs", shop),
      nameOf("/app/index.js", shop),
      nameOf("/srv/shop/dist/main.js"),
      nameOf("/app/a.js", shop, "web-1", "mailer"),
      nameOf("/app/a.js", { pm_id: "0", name: "api" }),
      nameOf("/app/a.js", { KRON_PROCESS_NAME: "own", KRON_HOST_NAME: "rack-2" }, "web-1", "mailer"),
    ],
    ["worker@web-1", "shop/worker@web-1", "shop@web-1", "shop@web-1", "mailer@web-1", "api@web-1", "own@rack-2"],
  );
});

test("processName() replaces a container ID with the platform's app name", () => {
  const env = { FLY_APP_NAME: "shop" };
  assert.equal(
    [nameOf("a.js", env, "3f2a9c1b7d4e"), nameOf("a.js", env), nameOf("a.js", {}, "3f2a9c1b7d4e")],
    ["a@shop", "a@web-1", "a@3f2a9c1b7d4e"],
  );
});

test.run();
