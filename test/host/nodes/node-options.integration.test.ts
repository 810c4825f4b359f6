/** Apps started with Node.js flags that restrict what they can do. */

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../../bin/command-line.ts";
import { clientPath, libraryPath } from "../../support/library-path.ts";
import { suite } from "../../support/suite.ts";

const test = suite("restrictive Node.js flags");

const application = `
  import { kron } from ${JSON.stringify(pathToFileURL(libraryPath).href)};
  await kron.schedule("job", { after: 0 }, () => void kron.shutdown());
  await kron.start().then(() => console.log("started"), ({ code, message }) => console.log(code, message));
`;

/** Runs the app with these Node.js flags, and returns its output. */
function start(...options: string[]): string {
  const args = [...options, "--input-type=module", "--eval", application];
  return spawnSync(process.execPath, args, { cwd: scratchDirectory(), encoding: "utf8" }).stdout.trim();
}

test("starts with --frozen-intrinsics", () => {
  assert.is(start("--frozen-intrinsics"), "started");
});

test("with --permission, start() explains that Node.js doesn't allow fsync", () => {
  const output = start("--permission", "--allow-fs-read=*", "--allow-fs-write=*", "--allow-child-process");
  assert.match(output, /^KRON_DIR_UNUSABLE Cannot sync files in .* running with --permission/);
});

test("with --permission, a Client's hint names the missing flag", async () => {
  await using server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");

  const script = `
    import { Client } from ${JSON.stringify(pathToFileURL(clientPath).href)};
    const client = new Client("http://127.0.0.1:${(server.address() as AddressInfo).port}", { token: "secret" });
    await client.enqueue("mail").catch(({ hint }) => console.log(hint));`;
  const args = ["--permission", "--allow-fs-read=*", "--input-type=module", "--eval", script];
  assert.match(spawnSync(process.execPath, args, { encoding: "utf8" }).stdout, "--allow-net");
});

test.run();
