/** A secret in an HTTP timer's URL reaches its server, and nothing that Kron shows. */

import assert from "node:assert/strict";
import { inspect } from "node:util";
import { kronAsync } from "../bin/kron-process.ts";
import { HookServer } from "../support/hook-server.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("secrets in a URL");

const token = "q8Zr2LxV7mT4kP9sW1nB6yHc";
const reference = (name: string): string => `\${env:${name}}`;

test.afterEach(() => void delete process.env.HOOK);

const variants: Readonly<Record<string, (origin: string) => { url: string; secret: string; variable?: string }>> = {
  "a literal token": (origin) => ({ url: `${origin}/hooks/${token}`, secret: token }),
  // These secrets read as words, so only their source gives them away.
  "a variable in the path": (origin) => ({
    url: `${origin}/hooks/${reference("HOOK")}`,
    secret: "swordfish",
    variable: "swordfish",
  }),
  "a variable with the whole URL": (origin) => ({
    url: reference("HOOK"),
    secret: "swordfish",
    variable: `${origin}/hooks/swordfish\n`,
  }),
};

for (const [name, variant] of Object.entries(variants)) {
  test(`${name} is in no view, event, log, or export`, async () => {
    const hook = await HookServer.start();
    const { url, secret, variable } = variant(new URL(hook.url).origin);
    if (variable !== undefined) process.env.HOOK = variable;

    const shown: unknown[] = [];
    const log = (...args: unknown[]): void => void shown.push(args);
    const dataDir = freshDirectory();
    await using kron = createKron({ dataDir, logger: { debug: log, info: log, warn: log, error: log } });
    kron.on("run", log);
    await kron.start();
    await kron.schedule("standup", { every: "300d", http: { method: "POST", url }, retry: false });

    const path = `/hooks/${secret}`;
    const responses: (typeof hook.respond)[] = [
      (response) => response.writeHead(404).end(`Cannot POST ${path}`),
      (response) => response.writeHead(302, { location: `${path}/` }).end(),
      (response) => response.writeHead(201, { location: `${path}/1` }).end(),
      (response) => response.destroy(),
    ];
    const states: string[] = [];
    for (hook.respond of responses) {
      const job = await (await kron.timers.trigger("standup")).finished();
      states.push(job.state);
      shown.push(job);
    }
    assert.deepEqual(states, ["dead", "dead", "completed", "dead"]);
    assert.deepEqual(new Set(hook.calls.map(({ line }) => line)), new Set([`POST ${path}`]));

    shown.push(await kron.timers.get("standup"), await kron.health(), await kron.metrics());
    await kron.shutdown();
    for (const args of [
      ["export", "--history"],
      ["timer", "show", "standup"],
      ["journal", "dump"],
    ]) {
      const { exitCode, stdout } = await kronAsync([...args, "--data-dir", dataDir]);
      assert.ok(exitCode === 0 && stdout.includes("standup"), args.join(" "));
      shown.push(stdout);
    }

    const text = inspect(shown, { depth: null, maxStringLength: null, maxArrayLength: null });
    assert.deepEqual(
      text.split("\n").filter((line) => line.includes(secret)),
      [],
    );
  });
}

test("a variable that's unset, or doesn't make a URL, fails the attempt without showing its value", async () => {
  await using kron = createKron();
  await kron.start();
  await kron.schedule("standup", { every: "300d", http: reference("HOOK"), retry: false });

  for (const value of [undefined, "swordfish", "file:///swordfish", "http://ada:swordfish@127.0.0.1/"]) {
    if (value !== undefined) process.env.HOOK = value;
    const { error } = await (await kron.timers.trigger("standup")).finished();
    assert.strictEqual(error?.code, "KRON_OPTION_INVALID");
    assert.doesNotMatch(JSON.stringify(error), /swordfish/);
  }
});

test("the error for a mistyped target doesn't quote its secret, since errors get logged", async () => {
  await using kron = createKron();
  const [command, url] = [["pg_dump"], "https://example.com"];
  for (const target of [
    { command: "PGPASSWORD=swordfish pg_dump" },
    { command, env: "PGPASSWORD=swordfish" },
    { command, env: { "PGPASSWORD=swordfish": "" } },
    { http: { url, headers: "Authorization: swordfish" } },
    { http: { url, headers: { "Authorization: swordfish": "" } } },
  ]) {
    const scheduling = kron.schedule("dump", { every: "1d", ...target } as never);
    await assert.rejects(scheduling, { code: "KRON_OPTION_INVALID", message: /^(?!.*swordfish)/ });
  }
});

test.run();
