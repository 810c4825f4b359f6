/** How `kron ui` switches between a runtime and the stored data. */

import * as assert from "uvu/assert";
import { DashboardSource, type StoredData } from "../../../bin/commands/process/ui-source.ts";
import type { OperationClient } from "../../../src/admin/offline-client.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("kron ui's data source");

/** A directory whose files take a minute to read. Each client responds with its name. */
class Rig {
  readonly clock = new VirtualClock(0);
  readonly closed: string[] = [];
  runtimeName: string | undefined;
  disconnect = (): void => undefined;
  readonly #source = new DashboardSource({
    clock: this.clock,
    dial: async () => (this.runtimeName === undefined ? undefined : this.#createClient(this.runtimeName)),
    read: () =>
      new Promise<StoredData>((resolve) => {
        const data = {
          client: this.#createClient("files"),
          isEmpty: false,
          isStale: () => false,
          calls: new Set<never>(),
        };
        this.clock.wakeAfter(60_000, () => resolve(data));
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

test.run();
