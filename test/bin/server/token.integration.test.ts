import { spawnSync } from "node:child_process";
import { closeSync, openSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { parseNewToken, type TokenCreateOptions } from "../../../bin/commands/server/token.ts";
import { ExitCode, exitCodeOf } from "../../../bin/exit-codes.ts";
import { suite } from "../../support/suite.ts";
import { programPath, scratchDirectory } from "../command-line.ts";
import { KronBatch } from "../kron-batch.ts";

const test = suite("kron token");
const batch = new KronBatch();
test.after(() => batch.end());

const tokenFileOf = (directory: string): string => join(directory, "kron.tokens.json");

test("creates, lists, and revokes tokens, showing each secret once and never storing it", async () => {
  const directory = join(scratchDirectory(), "data");
  const created = await batch.run(["token", "create", "ci", "--role", "operator", "--data-dir", directory]);
  assert.is(created.exitCode, 0, created.stderr);
  assert.match(created.stdout, /^kron_[\w-]{43}\n$/);
  assert.match(created.stderr, /not the cluster token/);
  assert.not.ok(readFileSync(join(directory, "kron.aof")).includes(created.stdout.trim()));
  const second = ["token", "create", "shop", "--role", "worker", "--tenant", "shop", "--expires", "90d"];
  second.push("--invoke", "resize, upload");
  const now = ["--now", "2026-01-01T00:00Z", "--data-dir", directory];
  assert.not.match((await batch.run([...second, ...now])).stderr, /cluster token/);
  assert.is(
    (await batch.run(["token", "list", "--tz", "UTC", ...now])).stdout,
    [
      "NAME  ROLE      TENANT  INVOKE         STATE  VALID FROM  EXPIRES",
      "ci    operator  -       -              valid  -           -",
      "shop  worker    shop    resize,upload  valid  -           2026-04-01 00:00:00 UTC",
      "",
    ].join("\n"),
  );
  const later = ["--now", "2026-04-01T00:00Z", "--data-dir", directory];
  const listed = await batch.run(["--json", "token", "list", ...later]);
  const { tokens } = JSON.parse(listed.stdout) as { tokens: { state: string; invoke: string[] }[] };
  assert.equal(
    tokens.map(({ state, invoke }) => [state, ...invoke]),
    [["valid"], ["expired", "resize", "upload"]],
  );
  assert.is((await batch.run(["token", "revoke", "ci", "--data-dir", directory])).stdout, "revoked 1 token\n");
  const again = await batch.run(["token", "revoke", "shpo", "--data-dir", directory]);
  assert.equal([again.exitCode, /shop/.test(again.stderr)], [3, true]);
  const last = await batch.run(["token", "revoke", "shop", "--data-dir", directory]);
  assert.match(last.stderr, /^note: no tokens remain, so all requests will be rejected/);
});

test("restricts a file to its owner when a new token is redirected into it", () => {
  const parent = scratchDirectory();
  const file = join(parent, "ci.token");
  const output = openSync(file, "w", 0o644);
  const args = ["token", "create", "ci", "--role", "reader", "--data-dir", join(parent, "data")];
  const { status } = spawnSync(process.execPath, [programPath, ...args], { stdio: ["ignore", output, "ignore"] });
  closeSync(output);
  assert.equal([status, statSync(file).mode & 0o777], [0, 0o600]);
});

test("rejects invalid token options", () => {
  const nowMs = Date.UTC(2026, 0, 1);
  const errorFor = (name: string, options: TokenCreateOptions): string => {
    try {
      parseNewToken(name, options, nowMs);
    } catch (error) {
      return exitCodeOf(error) === ExitCode.USAGE ? (error as Error).message : String(error);
    }
    return "none";
  };
  const role = "admin";
  assert.is(errorFor("ci", { role, expires: "2h", notBefore: "1h", tenant: "shop" }), "none");
  assert.match(errorFor("ci", {}), /^--role is required/);
  assert.match(errorFor("", { role }), /^Invalid token name/);
  assert.match(errorFor("ci", { role, invoke: "resize" }), /^Invalid --invoke/);
  assert.match(errorFor("ci", { role: "worker", invoke: "resize," }), /^Invalid --invoke/);
  assert.match(errorFor("ci", { role, tenant: " " }), /^Invalid --tenant/);
  assert.match(errorFor("ci", { role, expires: "2026-01-01T00:00Z" }), /must be in the future/);
  assert.match(errorFor("ci", { role, expires: "1h", notBefore: "1h" }), /later than --not-before/);
  assert.match(errorFor("ci", { role, expires: "soon" }), /--expires/);
});

test("imports a token file before the first change, and never again", async () => {
  const directory = scratchDirectory();
  const run = (...args: string[]) => batch.run(["--json", "token", ...args, "--data-dir", directory]);
  const names = async () =>
    (JSON.parse((await run("list")).stdout).tokens as { name: string }[]).map(({ name }) => name);
  const file = JSON.stringify({ tokens: [{ name: "python", token: "secret", role: "admin" }] });
  writeFileSync(tokenFileOf(directory), file, { mode: 0o600 });
  await run("create", "ci", "--role", "reader");
  assert.equal(await names(), ["python", "ci"]);
  assert.equal(
    readdirSync(directory).filter((name) => name.includes("tokens")),
    ["kron.tokens.json.imported"],
  );
  await run("revoke", "python");
  writeFileSync(tokenFileOf(directory), file, { mode: 0o600 });
  assert.match((await run("create", "ops", "--role", "reader")).stderr, "kron.tokens.json");
  assert.equal(await names(), ["ci", "ops"]);
});

test.run();
