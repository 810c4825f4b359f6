/**
 * Checks the hex dump in docs/internals/ipc-protocol.md: it must decode as documented, and both sessions must reproduce
 * it byte for byte.
 */

import { readFileSync } from "node:fs";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";
import { epoch, framesIn, newClient, newServer } from "./session-rig.ts";

const test = suite("IPC protocol example");

/** Returns the bytes of each `client →` or `server →` block in the document, in order. */
function documented(): { readonly from: string; readonly bytes: Buffer }[] {
  const text = readFileSync(repositoryPath("docs/internals/ipc-protocol.md"), "utf8");
  return text
    .split(/^(?=(?:client|server) → )/m)
    .slice(1)
    .map((block) => ({
      from: block.slice(0, 6),
      bytes: Buffer.from(
        [...block.matchAll(/^[0-9a-f]{4} {2}((?:[0-9a-f]{2} ){0,15}[0-9a-f]{2})/gm)]
          .map((match) => match[1]?.replaceAll(" ", "") ?? "")
          .join(""),
        "hex",
      ),
    }));
}

test("the example decodes to the documented values", () => {
  const frames = documented().flatMap(({ from, bytes }) => framesIn(bytes).map((frame) => ({ from, ...frame })));
  equal(
    frames.map(({ from, kind, seq, epoch: term }) => [from, kind, seq, term]),
    [
      ["client", FRAME_KIND.hello, 0, 0],
      ["server", FRAME_KIND.challenge, 0, epoch],
      ["server", FRAME_KIND.proof, 0, epoch],
      ["client", FRAME_KIND.proof, 0, epoch],
      ["server", FRAME_KIND.welcome, 0, epoch],
      ["client", FRAME_KIND.request, 1, epoch],
      ["server", FRAME_KIND.response, 1, epoch],
      ["client", FRAME_KIND.request, 2, epoch],
      ["server", FRAME_KIND.error, 2, epoch],
    ],
  );
  equal(frames[5]?.body, ["status", 30_000, { id: "report" }]);
  equal(frames[6]?.body, [{ state: "active" }]);
  equal(frames[8]?.body, ["KRON_TIMER_NOT_FOUND", "No timer", null, null]);
});

test("a real exchange reproduces the example byte for byte", async () => {
  const server = newServer({
    methods: { status: { kind: "unary", call: () => ({ state: "active" }) }, cancel: { kind: "unary", call: missing } },
  });
  const client = newClient();
  const send = (method: string, params: unknown): void => {
    client.session.requests.begin({
      channel: 0,
      method,
      params,
      window: 0,
      deadlineMs: 30_000,
      deadlineAtMs: 31_000,
      seq: 0,
      onResponse: () => true,
      failed: () => undefined,
    });
  };
  const actual: { from: string; bytes: Buffer }[] = [];
  const pass = (from: "client" | "server"): void => {
    const [sender, receiver] = from === "client" ? [client, server] : [server, client];
    const bytes = sender.session.takeOutput();
    sender.session.sent();
    if (bytes === undefined) return;
    actual.push({ from, bytes: Buffer.from(bytes) });
    receiver.session.feed(new Uint8Array(bytes));
  };
  const turn = (): void => {
    pass("client");
    pass("server");
  };
  turn();
  turn();
  send("status", { id: "report" });
  turn();
  send("cancel", { id: "gone" });
  turn();
  const expected = documented();
  is(actual.length, expected.length);
  actual.forEach(({ from, bytes }, index) => {
    is(from, expected[index]?.from);
    is(bytes.toString("hex"), expected[index]?.bytes.toString("hex"), `message ${index} of the example`);
  });
});

test.run();

function missing(): never {
  throw new KronError("KRON_TIMER_NOT_FOUND", "No timer");
}
