import type { Mutant } from "./mutant.ts";

/** Bugs in copying payload files to another node, a backup, or an export. */
export const payloadCopies: readonly Mutant[] = [
  {
    bug: "a leader offers payloads that it hasn't verified",
    file: "src/cluster/snapshot-offers.ts",
    from: "await findLostPayloads(state, { includesFinished: true })",
    to: "[]",
    killedBy: ["cluster/payload-files.integration", "a leader repairs itself"],
  },
  {
    bug: "an offer outlives damage to its files",
    file: "src/cluster/snapshot-offers.ts",
    from: "this.#isSpoiled = true",
    killedBy: ["cluster/payload-files.integration", "a leader repairs itself"],
  },
  {
    bug: "an offer's files are deleted",
    file: "src/cluster/snapshot-offers.ts",
    from: "this.#payloadFileIds.has(id)",
    to: "false",
    killedBy: ["cluster/payload-files.integration", "the leader keeps the files"],
  },
  {
    bug: "an offer leaves out a file that's only away",
    file: "src/cluster/snapshot-offers.ts",
    from: "state.payloadFiles?.isDamaged !== true",
    to: "false",
    killedBy: ["cluster/snapshot-offers", "isn't offered without a payload file"],
  },
  {
    bug: "fetched payload files' names aren't synced",
    file: "src/cluster/replace-state.ts",
    after: "async function fetchOffer",
    from: "syncPayloads(directory, disk)",
    killedBy: ["cluster/payload-files.integration", "payload files are synced before each step"],
  },
  {
    bug: "the old payload files' removal isn't synced",
    file: "src/cluster/replace-state.ts",
    after: "function installState",
    from: "syncPayloads(directory, disk)",
    killedBy: ["cluster/payload-files.integration", "payload files are synced before each step"],
  },
  {
    bug: "installed payload files' names aren't synced",
    file: "src/cluster/replace-state.ts",
    after: "disk.rename(payloadsPath",
    from: "syncPayloads(directory, disk)",
    killedBy: ["cluster/payload-files.integration", "payload files are synced before each step"],
  },
  {
    bug: "a download of payload files starts over",
    file: "src/cluster/replace-state.ts",
    from: "!wanted.has(each)",
    to: "true",
    killedBy: ["cluster/payload-files.integration", "a download keeps the files"],
  },
  {
    bug: "a node that can't begin a repair loses the payload",
    file: "src/cluster/clustered-journal.ts",
    from: "reason ??= cannotRepairError(cause)",
    killedBy: ["cluster/payload-files.integration", "a node that can't begin a repair"],
  },
  {
    bug: "an export has jobs without their payloads",
    file: "src/admin/export/lost-items.ts",
    from: "isLostValue(items.payloads.peek(itemIndex))",
    to: "false",
    killedBy: ["bin/data/payload-files.integration", "an export fails"],
  },
  {
    bug: "opening a backup copies its payloads",
    file: "src/snapshot/load.ts",
    from: "locate?.(itemIndex, value)",
    killedBy: ["bin/data/payload-files.integration", "a backup is verified and restored"],
  },
  {
    bug: "a job dies although a node that's down may have its payload",
    file: "src/cluster/peer-payloads.ts",
    from: '.get(id) === "lacks it"',
    to: '.get(id) !== "behind"',
    killedBy: ["cluster/payload-files.integration", "a job waits for a node"],
  },
  {
    bug: "a leader passes its damage on",
    file: "src/cluster/snapshot-offers.ts",
    from: "await peerPayloads.recoverAvailable(this.#lostIds)",
    killedBy: ["cluster/payload-files.integration", "a damaged offer is replaced"],
  },
];
