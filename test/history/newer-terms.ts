/** Checks that an archive uses the terms for groups and errors where a block has them, and only there. */

import assert from "node:assert/strict";
import type { HistoryFilter } from "../../src/core/model/runs/history.ts";
import type { History } from "../../src/history/history.ts";
import type { HistoryWriter } from "../../src/history/history-writer.ts";
import { blockFilterOf } from "../../src/history/summary.ts";
import { type HistoryLab, readAll } from "./history-lab.ts";

const blocksPerFormat = 40;

export async function checkNewerTerms(lab: HistoryLab, history: History, writer: HistoryWriter): Promise<void> {
  for (let block = 0; block < 2 * blocksPerFormat; block++) {
    lab.state.format = block < blocksPerFormat ? 7 : 8;
    lab.job(`job-${block}`, { task: "mail", group: `customer-${block % blocksPerFormat}` });
    // The format is raised halfway through this block.
    if (block === blocksPerFormat - 1) continue;

    writer.closeBlocks();
    await writer.flush(lab.state.historyCount);
  }

  for (let customer = 0; customer < blocksPerFormat; customer++) {
    const rows = await readAll(history, { group: `customer-${customer}` });
    assert.deepEqual(
      rows.map(({ timerId }) => timerId),
      [`job-${blocksPerFormat + customer}`, `job-${customer}`],
    );
  }

  const countBlocks = async (filter: HistoryFilter): Promise<number> => {
    let count = 0;
    for await (const { bytes } of history.archive?.find("jobs", blockFilterOf(filter)) ?? [])
      count += Number(bytes !== undefined);
    return count;
  };
  assert.equal(await countBlocks({ group: "customer-7" }), blocksPerFormat + 1);
  assert.equal(await countBlocks({ hasError: true }), blocksPerFormat);
}
