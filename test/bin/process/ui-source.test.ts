/** How `kron ui` switches between a runtime and the stored data. */

import * as assert from "uvu/assert";
import { DashboardSource, type StoredData } from "../../../bin/commands/process/ui-source.ts";
import type { OperationClient } from "../../../src/admin/offline-client.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("kron ui's data source");

/** A directory whose files take a minute to read. Each client responds with its name. */
class Rig {
  readonly clock = new VirtualClock(0);
  readonly closed: string[] = [];
  runtimeName: string | undefined;
  readMs = 60_000;
  disconnect = (_cause?: KronError): void => undefined;
  readonly #source = new DashboardSource({
    clock: this.clock,
    dial: async () => (this.runtimeName === undefined ? undefined : this.#createClient(this.runtimeName)),
    read: () =>
      new Promise<StoredData>((resolve) => {
        const data = {
          client: this.#createClient("files"),
          isEmpty: false,
          isStale: () => false,
          mayHaveSuccessor: () => true,
          calls: new Set<never>(),
        };
        this.clock.wakeAfter(this.readMs, () => resolve(data));
      }),
  });

  /** Starts a call, and returns an array that will receive its response. */
  call(): unknown[] {
    const responses: unknown[] = [];
    void this.#source.execute("pulse", {}, new AbortController().signal).then((response) => responses.push(response));
    return responses;
  }

  #createClient(name: string): OperationClient {
    const client = {
      call: async () => name,
      close: async () => void this.closed.push(name),
      onClose: (listener: () => void) => {
        this.disconnect = listener;
      },
    };
    return client as unknown as OperationClient;
  }
}

test("finds a restarted runtime within a second, however long the files took to read", async () => {
  const rig = new Rig();
  const first = rig.call();
  await rig.clock.advance("62s");
  rig.runtimeName = "runtime";
  const second = rig.call();
  await rig.clock.advance("1s");
  assert.equal([first, second, rig.closed], [["files"], ["runtime"], ["files"]]);
});

test("follows a failover without waiting for a read that's in progress", async () => {
  const rig = new Rig();
  rig.runtimeName = "old leader";
  const first = rig.call();
  await rig.clock.advance("1s");
  rig.runtimeName = undefined;
  rig.disconnect();
  const second = rig.call();
  await rig.clock.advance("5s");
  rig.runtimeName = "new leader";
  await rig.clock.advance("1s");
  assert.equal([first, second, rig.closed], [["old leader"], ["new leader"], []]);
  await rig.clock.advance("1m");
  assert.equal(rig.closed, ["files"]);
});

test("waits a few seconds for the successor of a leader that has shut down, but not of one that has died", async () => {
  const responsesAfter = async (cause: KronError, successorAfter: string): Promise<unknown[]> => {
    const rig = new Rig();
    rig.readMs = 1;
    rig.runtimeName = "old leader";
    rig.call();
    await rig.clock.advance("1s");
    rig.runtimeName = undefined;
    rig.disconnect(cause);
    const responses = rig.call();
    await rig.clock.advance(successorAfter);
    rig.runtimeName = "new leader";
    await rig.clock.advance("2s");
    return responses;
  };

  assert.equal(await responsesAfter(new KronError("KRON_STOPPED", "Goodbye"), "2s"), ["new leader"]);
  assert.equal(await responsesAfter(new KronError("KRON_STOPPED", "Goodbye"), "10s"), ["files"]);
  assert.equal(await responsesAfter(new KronError("KRON_DISCONNECTED", "Gone"), "2s"), ["files"]);
});

test.run();
