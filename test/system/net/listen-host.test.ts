import * as assert from "uvu/assert";
import { resolveListenHost } from "../../../src/system/net/listen-host.ts";
import { suite } from "../../support/suite.ts";

const test = suite("resolveListenHost()");

test("listens on every interface only if the machine's name is mapped to a loopback address", async () => {
  for (const [host, address, expected] of [
    ["board", "127.0.1.1", "0.0.0.0"],
    ["board", "10.0.0.1", "board"],
    ["alias.test", "127.0.0.2", "alias.test"],
    ["localhost", "127.0.0.1", "localhost"],
    ["127.0.1.1", "127.0.1.1", "127.0.1.1"],
  ] as const) {
    assert.is(await resolveListenHost(host, async () => ({ address })), expected);
  }
});

test.run();
