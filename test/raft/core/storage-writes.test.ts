/** Tests asynchronous appends and applies. */

import * as assert from "uvu/assert";
import type { Entry } from "../../../src/raft/core/entry.ts";
import { LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, type Message } from "../../../src/raft/core/message.ts";
import { suite } from "../../support/suite.ts";
import { flattenReady } from "../flatten-ready.ts";
import { bytes, Cluster, texts } from "./cluster.ts";

const test = suite("raft storage writes");
const entry = (index: number, term: number): Entry => ({
  index,
  term,
  type: "EntryNormal",
  data: bytes(`${index}/${term}`),
});
const messageTo = (messages: readonly Message[], to: number): Message => {
  const found = messages.find((message) => message.to === to);
  if (found === undefined) throw new Error(`No message to ${to}`);
  return found;
};

test("a single node commits once the append is acknowledged, and advances its applied index once the apply is", () => {
  const cluster = new Cluster({ voters: [1] });
  const { node, storage } = cluster.get(1);
  const append = (): Message => {
    const message = messageTo(node.ready().messages, LOCAL_APPEND_THREAD);
    storage.append(message.entries);
    return message;
  };
  const deliver = ({ responses }: Message): void => {
    for (const response of responses) node.step(response);
  };
  node.campaign();
  deliver(append());
  deliver(append());
  const leaderAppend = append();
  assert.equal([leaderAppend.entries.length, node.status().commit], [1, 0]);
  deliver(leaderAppend);
  const apply = messageTo(node.ready().messages, LOCAL_APPLY_THREAD);
  assert.equal([node.status().commit, node.status().applied, apply.entries.length], [1, 0, 1]);
  deliver(apply);
  assert.is(node.status().applied, 1);
});

test("bug 28: an acknowledgment of overwritten entries doesn't count for their replacements", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  const { node, storage } = cluster.get(1);
  const write = (term: number, from: number, entries: readonly Entry[], commit = 0): Message => {
    node.step({ type: "MsgApp", from, to: 1, term, entries, commit });
    return messageTo(node.ready().messages, LOCAL_APPEND_THREAD);
  };
  const first = write(1, 2, [entry(1, 1), entry(2, 1)]);
  const second = write(2, 3, [entry(1, 2), entry(2, 2)], 2);
  storage.append(first.entries);
  for (const response of first.responses) if (response.to === 1) node.step(response);
  assert.is(node.hasReady(), false, "the term 2 entries aren't on disk yet, so nothing is applied");
  // Now acknowledge the second write, which has the same indexes in a later term.
  storage.append(second.entries);
  for (const response of second.responses) if (response.to === 1) node.step(response);
  assert.equal(texts(flattenReady(node.ready()).committedEntries), ["1/2", "2/2"]);
});

test("bug 28: ignores a stale acknowledgment even when both writes happen in the same term", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  const { node } = cluster.get(1);
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, entries: [entry(1, 1)] });
  // The new leader appears before the old leader's entry is written, and replaces it mid-write.
  node.step({ type: "MsgHeartbeat", from: 3, to: 1, term: 2 });
  const first = messageTo(node.ready().messages, LOCAL_APPEND_THREAD);
  node.step({ type: "MsgApp", from: 3, to: 1, term: 2, entries: [entry(1, 2)], commit: 1 });
  const second = messageTo(node.ready().messages, LOCAL_APPEND_THREAD);
  for (const response of first.responses) if (response.to === 1) node.step(response);
  assert.is(node.hasReady(), false);
  cluster.get(1).storage.append(second.entries);
  for (const response of second.responses) if (response.to === 1) node.step(response);
  assert.equal(texts(flattenReady(node.ready()).committedEntries), ["1/2"]);
});

test("an append response waits for the disk even when there's nothing new to write", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  const { node } = cluster.get(1);
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, entries: [entry(1, 1)] });
  const first = node.ready();
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, entries: [entry(1, 1)] });
  const second = node.ready();
  for (const { messages } of [first, second]) {
    assert.is(messages.length, 1);
    assert.equal(
      messageTo(messages, LOCAL_APPEND_THREAD).responses.map(({ to }) => to),
      [2, 1],
    );
  }
  assert.equal([second.entries.length, messageTo(second.messages, LOCAL_APPEND_THREAD).term], [0, 0]);
});

test.run();
