/** Tests peer liveness and clock offset tracking, using manually advanced clocks. */

import * as assert from "uvu/assert";
import type { Clock } from "../../../src/ports.ts";
import { createMessage, type Message } from "../../../src/raft/core/message.ts";
import { findSkewedClocks, maxClockSkewMs, Peers } from "../../../src/raft/log/peers.ts";
import { suite } from "../../support/suite.ts";

const test = suite("peers");

/** The true time. Each test clock adds its own offset. */
let realMs = 0;
function clockOff(byMs: number): Clock {
  const wakeAfter = (): never => {
    throw new Error("Unexpected call to wakeAfter()");
  };
  return { nowMs: () => 1_700_000_000_000 + realMs + byMs, monotonicMs: () => realMs, wakeAfter };
}

/** Simulates a heartbeat round trip between `leader` and node 2. */
function beat(leader: Peers, follower: Peers, round: number, outboundMs: number, returnMs: number): void {
  const beats = leader.prepareOutgoing([
    createMessage({ type: "MsgHeartbeat", term: 5, from: 1, to: 2, index: round }),
  ]);
  realMs += outboundMs;
  follower.onReceived(beats);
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
    const leader = new Peers(clockOff(0));
    beat(leader, new Peers(clockOff(-7_000)), 1, outboundMs, returnMs);
    const { offsetMs = 0, errorMs = 0 } = leader.clockOffsetOf(2) ?? {};
    assert.ok(Math.abs(offsetMs + 7_000) <= errorMs, `${offsetMs} ± ${errorMs}`);
    assert.is(errorMs, (outboundMs + returnMs) / 2 + 1);
  }
});

test("clockOffsetOf() prefers the most precise sample until it expires or the clock steps", () => {
  const leader = new Peers(clockOff(0));
  beat(leader, new Peers(clockOff(100)), 1, 0, 0);
  beat(leader, new Peers(clockOff(100)), 2, 50, 0);
  assert.equal([leader.clockOffsetOf(2)?.offsetMs, leader.clockOffsetOf(2)?.errorMs], [100, 1]);
  realMs += 10_001;
  beat(leader, new Peers(clockOff(110)), 3, 10, 10);
  assert.equal([leader.clockOffsetOf(2)?.offsetMs, leader.clockOffsetOf(2)?.errorMs], [110, 11]);
  beat(leader, new Peers(clockOff(9_000)), 4, 20, 20);
  assert.is(leader.clockOffsetOf(2)?.offsetMs, 9_000);
});

test("ignores clock samples from another term or an unknown round", () => {
  const leader = new Peers(clockOff(0));
  leader.prepareOutgoing([createMessage({ type: "MsgHeartbeat", term: 5, to: 2, index: 1 })]);
  leader.onReceived([createMessage({ type: "MsgHeartbeatResp", term: 4, from: 2, index: 1, rejectHint: 1 })]);
  leader.onReceived([createMessage({ type: "MsgHeartbeatResp", term: 5, from: 2, index: 9, rejectHint: 1 })]);
  assert.is(leader.clockOffsetOf(2), undefined);
});

test("findSkewedClocks() compares against the median clock, or the earlier of two", () => {
  const far = maxClockSkewMs + 2;
  const off = (...offsets: readonly number[]): readonly number[] | undefined => {
    const found = findSkewedClocks(new Map(offsets.map((offsetMs, id) => [id, { offsetMs, errorMs: 1 }])), -10 * far);
    return found && [...found];
  };
  assert.is(off(0), undefined);
  assert.equal([off(0, far - 1), off(0, far), off(0, -far)], [[], [1], [0]]);
  assert.equal(off(0, -20 * far), [1], "the earlier clock is also earlier than the log");
  assert.equal(off(0, far - 1, 0), []);
  assert.equal(off(0, far, 0), [1]);
  assert.equal(off(0, -far, -far), [0]);
  assert.equal(off(0, 0, far, far), [], "two against two");
  assert.equal(off(0, far, far, far), [0]);
  assert.equal(off(0, 9 * far, -far, 1, 2), [1, 2]);
});

test("hasHeardFrom() is true until the timeout passes", () => {
  const node = new Peers(clockOff(0));
  assert.not.ok(node.hasHeardFrom(2, 1_000));
  node.onReceived([createMessage({ type: "MsgApp", from: 2 })]);
  realMs += 1_000;
  assert.ok(node.hasHeardFrom(2, 1_000));
  realMs += 1;
  assert.not.ok(node.hasHeardFrom(2, 1_000));
});

test("hasRespondedSince() ignores responses to earlier heartbeats", () => {
  const leader = new Peers(clockOff(0));
  const sinceMs = realMs + 1;
  beat(leader, new Peers(clockOff(0)), 1, 2, 2);
  assert.ok(leader.hasHeardFrom(2, 0));
  assert.not.ok(leader.hasRespondedSince(2, sinceMs));
  beat(leader, new Peers(clockOff(0)), 2, 0, 0);
  assert.ok(leader.hasRespondedSince(2, sinceMs));
});

test.run();
