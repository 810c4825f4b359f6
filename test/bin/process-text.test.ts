/** What `kron runtime status` says of the processes that work for a runtime. */

import * as assert from "uvu/assert";
import { processText } from "../../bin/commands/processes.ts";
import { suite } from "../support/suite.ts";

const test = suite("process text");

test("apps and hosts are described in words, with all known values", () => {
  const ready = { instance: 0, state: "ready", pid: 4711, callbacks: 2, running: 1, restarts: 0 };
  const again = { instance: 1, state: "starting", pid: null, restarts: 2 };
  const attached = { pid: 99, instance: null, state: "draining", callbacks: 1, running: 0 };
  const host = { key: "a", state: "ready", pid: 5, running: 3, restarts: 1 };
  assert.equal([ready, again, attached, host].map(processText), [
    "ready, process 4711, 2 callbacks, 1 running attempt",
    "starting, started again 2 times",
    "draining, process 99, 1 callback, 0 running attempts",
    "ready, process 5, 3 running attempts, started again once",
  ]);
});

test("data is escaped", () => {
  assert.is(processText({ pid: null, state: "a\nb" }), "a\\nb");
});

test.run();
