/** What a URL's `channel_binding`, and Node's `--permission`, allow Kron to connect to. */

import { execFile, execFileSync } from "node:child_process";
import { chmodSync, chownSync, statSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { is, match } from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("restricted connections");
test.skipRest(postgresMissing);

let server: PostgresServer;

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
  await server.addUserWithPassword("ada", "secret");
});
test.after(() => server.remove());

/** Restarts the server with a self-signed certificate. */
async function enableTls(): Promise<void> {
  const directory = await server.sql("show data_directory");
  const [key, certificate] = [join(directory, "server.key"), join(directory, "server.crt")];
  const request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"];
  execFileSync("openssl", [...request, "-keyout", key, "-out", certificate], { stdio: "ignore" });
  const { uid, gid } = statSync(directory);
  chownSync(key, uid, gid);
  chmodSync(key, 0o600);

  await server.sql("alter system set ssl = on");
  await server.stop("SIGINT");
  await server.restart();
}

/** Runs a job on `store`, and returns "ran" or the error's message. */
async function runJob(store: string): Promise<string> {
  const kron = new Kron({ store, logger: false });
  const task = kron.task("job", () => "ran");
  try {
    await kron.start();
    return await (await task.enqueue()).result();
  } catch (error) {
    return (error as Error).message;
  } finally {
    await kron.shutdown();
  }
}

/** Starts an app under `--permission`, and returns "started" or the error's hint. */
async function startWith(options: object, flags: readonly string[], attach = false): Promise<string> {
  const code = `import { Kron } from ${JSON.stringify(pathToFileURL(libraryPath).href)};
    const kron = new Kron(${JSON.stringify({ ...options, logger: false })});
    console.log(await kron.start({ attach: ${attach} }).then(() => "started", (error) => error.hint));
    await kron.shutdown();`;
  const args = ["--permission", "--allow-fs-read=*", "--allow-fs-write=*", ...flags, "--input-type=module", "-e", code];
  return (await promisify(execFile)(process.execPath, args)).stdout.trim();
}

test("channel_binding=require only connects with TLS and a SCRAM password", async () => {
  const withPassword = `${server.url.replace("postgres@", "ada:secret@")}?channel_binding=require`;
  match(await runJob(withPassword), "does not support SSL");

  await enableTls();
  match(await runJob(`${withPassword}&sslmode=disable`), "channel_binding=require");
  match(await runJob(`${server.url}?channel_binding=require&sslmode=no-verify`), "channel_binding=require");
  is(await runJob(`${withPassword}&sslmode=no-verify`), "ran");
});

test("on PostgreSQL, each denial names a flag, and adding those lets the app start", async () => {
  const options = { store: { url: server.url, schema: "permitted" } };
  match(await startWith(options, []), "--allow-net");
  match(await startWith(options, ["--allow-net"]), "--allow-worker");
  is(await startWith(options, ["--allow-net", "--allow-worker"]), "started");
});

test("attaching to a directory names --allow-net too", async () => {
  const dataDir = scratchDirectory();
  await using leader = new Kron({ dataDir, logger: false });
  await leader.start();

  match(await startWith({ dataDir }, [], true), "--allow-net");
  is(await startWith({ dataDir }, ["--allow-net"], true), "started");
});

test.run();
