import { equal, is } from "uvu/assert";
import type { Link } from "../../src/ports.ts";
import { Succession } from "../../src/postgres/succession.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("choosing a successor");

function addCandidate(succession: Succession, ageMs: number) {
  const candidate = {
    heard: [] as unknown[],
    report: (_progress: string): void => undefined,
    leave: (): void => undefined,
  };
  const link: Link = {
    queuedBytes: 0,
    send: ([nomination]) => void candidate.heard.push(nomination),
    onMessages: (listener) => {
      candidate.report = (progress) => listener([[progress]]);
    },
    onClose: (listener) => {
      candidate.leave = () => listener(undefined);
    },
    close: () => undefined,
  };
  succession.method.open(ageMs, link);
  return candidate;
}

test("a handover waits for the newest candidate for as long as it's loading", async () => {
  const clock = new VirtualClock();
  const succession = new Succession(clock);
  const [newer, older] = [addCandidate(succession, 1), addCandidate(succession, 2)];
  let isDone = false;
  const done = succession.handOver().then(() => {
    isDone = true;
  });

  newer.report("loading");
  await clock.advance("1m");
  is(isDone, false);

  newer.report("ready");
  await done;
  equal([newer.heard, older.heard], [["standby"], ["defer"]]);
});

test("a handover passes over candidates that leave, fail, or don't respond", async () => {
  const clock = new VirtualClock();
  const succession = new Succession(clock);
  const [leaving, failing, silent] = [
    addCandidate(succession, 1),
    addCandidate(succession, 2),
    addCandidate(succession, 3),
  ];
  const done = succession.handOver();

  leaving.leave();
  failing.report("failed");
  await clock.advance("1m");
  await done;
  equal(silent.heard, ["defer", "standby", "none"]);
});

test("a snapshot dismisses the standby, except during a handover", () => {
  const succession = new Succession(new VirtualClock());
  const candidate = addCandidate(succession, 1);
  for (const isOverdue of [true, false, true]) succession.setSnapshotOverdue(isOverdue);

  void succession.handOver();
  succession.setSnapshotOverdue(false);
  equal(candidate.heard, ["standby", "none", "standby"]);
});

test.run();
