/** Dead jobs outlast the others, so a full history leaves parts of trees, and gaps between the rows that it keeps. */

import assert from "node:assert/strict";
import { writeExport } from "../../../src/admin/export/export.ts";
import { openOffline } from "../../../src/admin/offline.ts";
import { evictItems } from "../../../src/core/apply/items/apply-eviction.ts";
import { Tombstones } from "../../../src/core/state/items/tombstones.ts";
import { type Kron, NonRetriableError } from "../../../src/index.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { FullHistory } from "./full-history.ts";

const test = suite("a partly pruned tree");

function fail(): never {
  throw new NonRetriableError("No such address");
}

function createShop(): FullHistory {
  return new FullHistory((kron: Kron) => {
    kron.task("ship", noop);
    kron.task("mail", fail);
    kron.task("order", ({ invoke }) => invoke("mail", "mail").catch(noop));
    kron.task("invoice", ({ invoke }) => invoke("ship", "ship").then(fail));
  });
}

test("removing a pruned parent removes its dead child", () => {
  const shop = createShop();
  return shop.run(true, async () => {
    await shop.kron.enqueue("order", null, { id: "order" });
    await shop.settle();
    await shop.restart();
    await shop.fill();

    const { kron } = shop;
    assert.deepEqual([await kron.jobs.get("order"), await kron.jobs.count({ task: "mail" })], [undefined, 1]);

    await kron.jobs.remove("order");
    assert.strictEqual(await kron.jobs.count({ task: "mail" }), 0);
  });
});

test("an export reserves an ID that was evicted after its row was pruned from behind a dead job's input", () => {
  const shop = createShop();
  return shop.run(false, async () => {
    await shop.kron.enqueue("invoice");
    await shop.settle();
    await shop.fill(2);
    await shop.kron.enqueue("ship", null, { id: "ship:42" });
    await shop.fill();
    await shop.kron.shutdown();

    const [progress, nowMs] = [{ begin: noop, add: noop }, shop.clock.nowMs()];
    const source = await openOffline({ dataDir: shop.dataDir, progress, nowMs: () => nowMs });
    const { items } = source.state;
    evictItems(source.state, nowMs, [items.reference(items.indexOf("ship:42") as number)]);

    const lines: { kind: string; key: [number, number]; entries: string }[] = [];
    const write = (text: string): void => void lines.push(JSON.parse(text));
    const contents = { version: 1, uuid: undefined, hasHistory: true, withSecrets: false };
    await writeExport(source, { ...contents, nowMs, progress, format: JSON.stringify, write }).finally(source.close);

    const imported = new Tombstones();
    for (const { key, entries } of lines.filter(({ kind }) => kind === "ids"))
      imported.importReservations(key, Buffer.from(entries, "base64"));
    assert.ok(imported.reservationOf("ship:42"));
  });
});

test.run();
