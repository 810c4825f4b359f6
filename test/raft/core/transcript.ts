/**
 * Text transcripts of cluster behavior. A transcript starts with a description, followed by commands prefixed with
 * `> `. What each node did is listed under each command. The commands are:
 *
 *   > cluster voters=1,2,3 learners=4 option=value …   Start a new cluster, with manual message delivery
 *   > elect 1                                          Elect a node without recording the election
 *   > add 4                                            Start a node with an empty log
 *   > campaign 1 | propose 1 text | read 1 text | transfer 1 2 | forget 1 | tick 1 3 | compact 1 | restart 1
 *   > change 1 +4                                      Add a voter (`-4` removes a node, `~4` makes it a learner)
 *   > deliver                                          Deliver everything (`deliver 2 3`: one round, to these nodes)
 *   > drop 3                                           Drop the queued messages to and from a node
 *   > wait 2 3                                         Tick ten times, so that these nodes will grant votes again
 *   > status 1
 */

import { isKronError } from "../../../src/primitives/errors.ts";
import type { ConfState, Entry } from "../../../src/raft/core/entry.ts";
import { type ConfChange, type ConfChangeType, decodeConfChange } from "../../../src/raft/core/membership.ts";
import type { Message } from "../../../src/raft/core/message.ts";
import type { FlatReady } from "../flatten-ready.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { bytes, Cluster } from "./cluster.ts";

/** Runs the commands in `text` and returns the transcript with their current output. */
export function replay(text: string): string {
  const lines = text.split("\n");
  const first = lines.findIndex((line) => line.startsWith("> "));
  const recorder = new Recorder();
  const replayed = lines
    .filter((line) => line.startsWith("> "))
    .flatMap((line) => [line, ...recorder.play(line.slice(2)), ""]);
  return [...lines.slice(0, first), ...replayed].join("\n");
}

class Recorder {
  #cluster = new Cluster({});

  play(line: string): string[] {
    const [command = "", ...words] = line.split(" ");
    if (command === "cluster") {
      this.#cluster = createCluster(words);
      return [];
    }
    if (command === "deliver") return words.length > 0 ? this.#deliver(words.map(Number)) : this.#deliverAll();
    const id = Number(words[0]);
    if (command === "add") {
      this.#cluster.start(id, new MemoryStorage());
      return [];
    }
    if (command === "elect") {
      this.#cluster.elect(id);
      return [];
    }
    if (command === "drop") {
      const before = this.#cluster.queue.length;
      this.#cluster.queue = this.#cluster.queue.filter(({ from, to }) => from !== id && to !== id);
      return [`  ${before - this.#cluster.queue.length} dropped`];
    }
    if (command === "status") return [`  ${formatStatus(this.#cluster, id)}`];
    try {
      this.#execute(command, id, words.slice(1));
    } catch (error) {
      if (!isKronError(error)) throw error;
      return [`  ${error.code}: ${error.message}`];
    }
    return this.#processReady();
  }

  #execute(command: string, id: number, words: readonly string[]): void {
    const { node, storage, members, applied } = this.#cluster.get(id);
    if (command === "campaign") node.campaign();
    else if (command === "propose") node.propose(words.map(bytes));
    else if (command === "read") node.readIndex(bytes(words.join(" ")));
    else if (command === "transfer") node.transferLeader(Number(words[0]));
    else if (command === "forget") node.forgetLeader();
    else if (command === "change") node.proposeConfChange(parseChange(words[0] ?? ""));
    else if (command === "restart") this.#cluster.start(id, storage, { applied: storage.snapshot().metadata.index });
    else if (command === "wait") for (const nodeId of [id, ...words.map(Number)]) this.#wait(nodeId);
    else if (command === "tick") for (let count = Number(words[0] ?? 1); count > 0; count--) node.tick();
    else if (command === "compact") {
      const index = applied.at(-1)?.index ?? 0;
      storage.createSnapshot(index, members);
      storage.compact(index);
    } else throw new Error(`Unknown command ${command}`);
  }

  #wait(id: number): void {
    for (let count = 0; count < 10; count++) this.#cluster.get(id).node.tick();
  }

  #deliverAll(): string[] {
    const lines: string[] = [];
    while (this.#cluster.queue.length > 0) lines.push(...this.#deliver([...this.#cluster.members.keys()]));
    return lines;
  }

  #deliver(ids: readonly number[]): string[] {
    const messages = this.#cluster.queue.filter(({ to }) => ids.includes(to));
    this.#cluster.queue = this.#cluster.queue.filter(({ to }) => !ids.includes(to));
    for (const message of messages) this.#cluster.members.get(message.to)?.node.step(message);
    return this.#processReady();
  }

  #processReady(): string[] {
    const lines: string[] = [];
    for (const { id, node } of this.#cluster.members.values()) {
      while (node.hasReady()) lines.push(...formatReady(id, this.#cluster.handle(id)));
    }
    return lines;
  }
}

function createCluster(words: readonly string[]): Cluster {
  const members: Record<string, number[]> = {};
  const config: Record<string, unknown> = {};
  for (const word of words) {
    const [name = "", value = ""] = word.split("=");
    if (name === "voters" || name === "learners") members[name] = value.split(",").map(Number);
    else config[name] = /^\d+$/.test(value) ? Number(value) : value === "true" || (value !== "false" && value);
  }
  const cluster = new Cluster({}, config);
  for (const id of Object.values(members).flat()) cluster.start(id, MemoryStorage.of(members, 1));
  return cluster;
}

const signs: Readonly<Record<ConfChangeType, string>> = {
  ConfChangeAddNode: "+",
  ConfChangeRemoveNode: "-",
  ConfChangeAddLearnerNode: "~",
  ConfChangeUpdateNode: "=",
};

function parseChange(word: string): ConfChange {
  const type = (Object.keys(signs) as ConfChangeType[]).find((candidate) => word.startsWith(signs[candidate]));
  if (type === undefined) throw new Error(`Unknown change ${word}`);
  return { type, nodeId: Number(word.slice(1)) };
}

function formatReady(id: number, ready: FlatReady): string[] {
  const { softState, hardState, readStates, entries, snapshot, committedEntries, messages } = ready;
  const parts = [
    softState && formatRole(softState.raftState, softState.lead),
    hardState && `term ${hardState.term} vote ${hardState.vote} commit ${hardState.commit}`,
    snapshot && `snapshot ${snapshot.metadata.index} with ${formatMembers(snapshot.metadata.confState)}`,
    entries.length > 0 && `writes ${entries.map(formatEntry).join(" ")}`,
    committedEntries.length > 0 && `applies ${committedEntries.map(formatEntry).join(" ")}`,
    ...readStates.map(({ index, requestCtx }) => `reads "${new TextDecoder().decode(requestCtx)}" at ${index}`),
  ].filter((part) => typeof part === "string");
  const head = parts.length > 0 ? [`  ${id}: ${parts.join("; ")}`] : [];
  return [...head, ...messages.map((message) => `  ${id} → ${message.to} ${formatMessage(message)}`)];
}

function formatMessage(message: Message): string {
  const { type, term, index, logTerm, entries, commit, reject, rejectHint, snapshot } = message;
  return [
    type,
    `term ${term}`,
    index > 0 && `at ${index}/${logTerm}`,
    commit > 0 && `commit ${commit}`,
    entries.length > 0 && entries.map(formatEntry).join(" "),
    snapshot && `snapshot ${snapshot.metadata.index}/${snapshot.metadata.term}`,
    reject && `rejected${type === "MsgAppResp" ? ` hint ${rejectHint}` : ""}`,
  ]
    .filter((part) => typeof part === "string")
    .join(" ");
}

function formatEntry({ index, term, type, data }: Entry): string {
  if (type === "EntryNormal") return `${index}/${term}${data.length > 0 ? ` "${new TextDecoder().decode(data)}"` : ""}`;
  const { type: change, nodeId } = decodeConfChange(data);
  return `${index}/${term} [${signs[change]}${nodeId}]`;
}

function formatStatus(cluster: Cluster, id: number): string {
  const { state, term, lead, commit, applied, config, progress } = cluster.get(id).node.status();
  const followers = [...progress].map(
    ([member, { match, next, state: phase }]) => `${member}: ${phase} ${match}<${next}`,
  );
  const head = `${id}: ${formatRole(state, lead)} in term ${term}, commit ${commit}, applied ${applied}, ${formatMembers(config)}`;
  return [head, ...followers].join("; ");
}

function formatRole(state: string, lead: number): string {
  return state === "follower" && lead !== 0 ? `follower of ${lead}` : state;
}

function formatMembers({ voters, learners }: ConfState): string {
  return Object.entries({ voters, learners })
    .filter(([, ids]) => ids.length > 0)
    .map(([name, ids]) => `${name} ${ids.join(",")}`)
    .join(" ");
}
