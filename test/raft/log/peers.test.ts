/** Tests peer liveness and clock offset tracking, using manually advanced clocks. */

import * as assert from "uvu/assert";
import type { Clock } from "../../../src/ports.ts";
import { createMessage, type Message } from "../../../src/raft/core/message.ts";
import { findSkewedClocks, maxClockSkewMs, Peers } from "../../../src/raft/log/peers.ts";
import { suite } from "../../support/suite.ts";

const test = suite("peers");

/** The true time. Each test clock adds its own offset. */
let realMs = 0;
function clockWithOffset(offsetMs: number): Clock {
  const wakeAfter = (): never => {
    throw new Error("Unexpected call to wakeAfter()");
  };
  return { nowMs: () => 1_700_000_000_000 + realMs + offsetMs, monotonicMs: () => realMs, wakeAfter };
}

/** Simulates a heartbeat round trip between `leader` and node 2. */
function exchangeHeartbeat(leader: Peers, follower: Peers, round: number, outboundMs: number, returnMs: number): void {
  const heartbeats = leader.prepareOutgoing([
    createMessage({ type: "MsgHeartbeat", term: 5, from: 1, to: 2, index: round }),
  ]);
  realMs += outboundMs;
  follower.onReceived(heartbeats);
  const responses: readonly Message[] = follower.prepareOutgoing([
    createMessage({ type: "MsgHeartbeatResp", term: 5, from: 2, to: 1, index: round }),
  ]);
  realMs += returnMs;
  leader.onReceived(responses);
}

test("clockOffsetOf() is accurate within its error bound, even with asymmetric latency", () => {
  for (const [outboundMs, returnMs] of [
    [0, 0],
    [1, 1],
    [40, 0],
    [0, 40],
  ] as const) {
    const leader = new Peers(clockWithOffset(0));
    exchangeHeartbeat(leader, new Peers(clockWithOffset(-7_000)), 1, outboundMs, returnMs);
    const { offsetMs = 0, errorMs = 0 } = leader.clockOffsetOf(2) ?? {};
    assert.ok(Math.abs(offsetMs + 7_000) <= errorMs, `${offsetMs} ± ${errorMs}`);
    assert.is(errorMs, (outboundMs + returnMs) / 2 + 1);
  }
});

test("clockOffsetOf() prefers the most precise sample until it expires or the clock steps", () => {
  const leader = new Peers(clockWithOffset(0));
  exchangeHeartbeat(leader, new Peers(clockWithOffset(100)), 1, 0, 0);
  exchangeHeartbeat(leader, new Peers(clockWithOffset(100)), 2, 50, 0);
  assert.equal([leader.clockOffsetOf(2)?.offsetMs, leader.clockOffsetOf(2)?.errorMs], [100, 1]);
  realMs += 10_001;
  exchangeHeartbeat(leader, new Peers(clockWithOffset(110)), 3, 10, 10);
  assert.equal([leader.clockOffsetOf(2)?.offsetMs, leader.clockOffsetOf(2)?.errorMs], [110, 11]);
  exchangeHeartbeat(leader, new Peers(clockWithOffset(9_000)), 4, 20, 20);
  assert.is(leader.clockOffsetOf(2)?.offsetMs, 9_000);
});

test("ignores clock samples from another term or an unknown round", () => {
  const leader = new Peers(clockWithOffset(0));
  leader.prepareOutgoing([createMessage({ type: "MsgHeartbeat", term: 5, to: 2, index: 1 })]);
  leader.onReceived([createMessage({ type: "MsgHeartbeatResp", term: 4, from: 2, index: 1, rejectHint: 1 })]);
  leader.onReceived([createMessage({ type: "MsgHeartbeatResp", term: 5, from: 2, index: 9, rejectHint: 1 })]);
  assert.is(leader.clockOffsetOf(2), undefined);
});

test("findSkewedClocks() compares against the median clock, or the earlier of two", () => {
  const largeSkewMs = maxClockSkewMs + 2;
  const findSkewed = (...offsets: readonly number[]): readonly number[] | undefined => {
    const found = findSkewedClocks(
      new Map(offsets.map((offsetMs, id) => [id, { offsetMs, errorMs: 1 }])),
      -10 * largeSkewMs,
    );
    return found && [...found];
  };
  assert.is(findSkewed(0), undefined);
  assert.equal(
    [findSkewed(0, largeSkewMs - 1), findSkewed(0, largeSkewMs), findSkewed(0, -largeSkewMs)],
    [[], [1], [0]],
  );
  assert.equal(findSkewed(0, -20 * largeSkewMs), [1], "the earlier clock is also earlier than the log");
  assert.equal(findSkewed(0, largeSkewMs - 1, 0), []);
  assert.equal(findSkewed(0, largeSkewMs, 0), [1]);
  assert.equal(findSkewed(0, -largeSkewMs, -largeSkewMs), [0]);
  assert.equal(findSkewed(0, 0, largeSkewMs, largeSkewMs), [], "two against two");
  assert.equal(findSkewed(0, largeSkewMs, largeSkewMs, largeSkewMs), [0]);
  assert.equal(findSkewed(0, 9 * largeSkewMs, -largeSkewMs, 1, 2), [1, 2]);
});

test("hasHeardFrom() is true until the timeout passes", () => {
  const node = new Peers(clockWithOffset(0));
  assert.not.ok(node.hasHeardFrom(2, 1_000));
  node.onReceived([createMessage({ type: "MsgApp", from: 2 })]);
  realMs += 1_000;
  assert.ok(node.hasHeardFrom(2, 1_000));
  realMs += 1;
  assert.not.ok(node.hasHeardFrom(2, 1_000));
});

test("hasRespondedSince() ignores responses to earlier heartbeats", () => {
  const leader = new Peers(clockWithOffset(0));
  const sinceMs = realMs + 1;
  exchangeHeartbeat(leader, new Peers(clockWithOffset(0)), 1, 2, 2);
  assert.ok(leader.hasHeardFrom(2, 0));
  assert.not.ok(leader.hasRespondedSince(2, sinceMs));
  exchangeHeartbeat(leader, new Peers(clockWithOffset(0)), 2, 0, 0);
  assert.ok(leader.hasRespondedSince(2, sinceMs));
});

test.run();
