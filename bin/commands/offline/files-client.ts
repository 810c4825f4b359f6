/** Answers the methods of a runtime from the files, with an engine that never starts. So both give the same answers. */

import { withLockedDirectory } from "../../../src/admin/locked-directory.ts";
import { openOffline, retriedBesideWriter } from "../../../src/admin/offline.ts";
import { createOfflineClient, type FilesCaller } from "../../../src/admin/offline-client.ts";
import type { Caller } from "../../../src/api/operations.ts";
import { State } from "../../../src/core/state/state.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import type { CommandContext } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import type { With } from "../live.ts";
import { makeRecurrences } from "../recurrences.ts";
import { lockOptions, reportReading, sourceOfFiles } from "./offline.ts";

/** Reads the directory of `context`. Rejects as `openOffline` does. Must be closed. */
export async function askFiles(context: CommandContext): Promise<FilesCaller> {
  return createOfflineClient(context.dataDir, await openOffline(context));
}

/** The state of a directory, read without any change; an empty one if there is no directory. */
export async function readPresent(context: CommandContext): Promise<State> {
  const { dataDir } = context;
  if (nodeDisk.stat(dataDir) === undefined || nodeDisk.list(dataDir).length === 0) return new State();
  const offline = await openOffline(context);
  await offline.close();
  return offline.state;
}

/** Calls `act`, which changes the files, with their lock. Rejects as the start of a runtime does. */
export async function changeFiles<T>(
  context: CommandContext,
  act: (asked: Caller, state: State) => Promise<T>,
): Promise<T> {
  const result = await withLockedDirectory(lockOptions(context), async ({ journal, snapshot, history }) => {
    const { state } = snapshot;
    const files = {
      state,
      history,
      recurrences: makeRecurrences(),
      close: () => Promise.resolve(),
    };
    return await act(createOfflineClient(context.dataDir, files, journal), state);
  });
  await context.saveFiles?.();
  return result;
}

/**
 * The answer of `ask`, from the files. `ask` is called again if a writer has changed them meanwhile.
 * So it must not print.
 */
export async function readFiles<T extends object>(
  context: CommandContext,
  ask: (asked: Caller) => Promise<T>,
): Promise<With<T>> {
  return await retriedBesideWriter(async () => {
    const offline = await openOffline(context);
    try {
      const report = (): ExitCodeValue => reportReading(context, offline);
      const seen = { runtime: sourceOfFiles(offline), report };
      return { seen, ...(await ask(createOfflineClient(context.dataDir, offline))) };
    } finally {
      await offline.close();
    }
  });
}
