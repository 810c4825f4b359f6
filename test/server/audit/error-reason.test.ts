import assert from "node:assert/strict";
import { errorReason } from "../../../src/server/audit/error-reason.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "../http/http-rig.ts";

const test = suite("the audit record of a rejected request");
let rig: HttpRig;

test.before(async () => {
  rig = await startRig({ methods: new ServiceRig().methods });
});
test.after(() => rig.close());

const secret = "hunter2";
const every = "1d";
const command = ["pg_dump"];

test("has nothing that the request's body said, wherever the mistake is", async () => {
  const bodies = [
    { every, command: `PGPASSWORD=${secret} pg_dump` },
    { every, command, env: `PGPASSWORD=${secret}` },
    { every, command, env: { [`PGPASSWORD=${secret}`]: "" } },
    { every, command, env: { [secret]: 1 } },
    { every, command, env: { [secret]: "\0" } },
    { every, command, [secret]: true },
    { every: secret, command },
    { cron: `0 3 * * * pg_dump --password ${secret}`, command },
    { every, http: `https://${secret}:port/` },
    { every, http: { url: "https://example.com", headers: { [`Bearer ${secret}`]: "" } } },
    { every, http: { url: "https://example.com", success: secret } },
    `{"command": ${secret}}`,
  ];

  for (const body of bodies) {
    const { status } = await rig.send("PUT", "/v1/timers/dump", { token: "admin", body });
    const record = rig.audited.at(-1);
    assert.ok(status >= 400 && status === record?.status, JSON.stringify(body));
    assert.doesNotMatch(JSON.stringify(record), new RegExp(secret));
  }
});

test("has the error's code and the option's name", async () => {
  await rig.send("PUT", "/v1/timers/dump", { token: "admin", body: { every, command: "pg_dump app" } });
  assert.strictEqual(rig.audited.at(-1)?.reason, "KRON_OPTION_INVALID option=command");

  await rig.send("PUT", "/v1/timers/dump", { token: "admin", body: { every, command, retry: { max_attempts: [] } } });
  assert.match(rig.audited.at(-1)?.reason ?? "", /^KRON_OPTION_INVALID option=retry/);
});

test("has no message when the request came from the dashboard", async () => {
  const body = { queue: "mail", until: secret };
  await rig.send("POST", "/ui?call=queue.pause", { token: "admin", body, headers: { "x-kron": "1" } });
  assert.match(rig.audited.at(-1)?.reason ?? "", /^KRON_[A-Z_]+(?: option=\w+)?$/);
});

test("names an option only as far as the API defines it", () => {
  assert.deepEqual(
    [`http.headers.${secret}`, "command[2]", "jobs.0.maxAttempts", secret, 7].map((name) => errorReason("CODE", name)),
    ["CODE option=http", "CODE option=command", "CODE option=jobs.max_attempts", "CODE", "CODE"],
  );
});

test.run();
