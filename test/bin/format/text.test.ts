import * as assert from "uvu/assert";
import { createContext } from "../../../bin/context.ts";
import { printable, printableJson, truncateText } from "../../../bin/format/printable.ts";
import { formatEventDetail } from "../../../bin/format/timer-text.ts";
import {
  formatFullTime,
  formatLocalTime,
  formatLocalTimeWithOffset,
  formatOffset,
  formatRelativeTime,
  formatTimeInline,
  withZoneLabels,
} from "../../../bin/format/times.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { formatBytes, formatElapsed, formatShortDuration, pluralize } from "../../../src/text/format.ts";
import { suite } from "../../support/suite.ts";

const test = suite("CLI text formatting");
const zones = systemZones();

test("escapes every character that a terminal would interpret", () => {
  assert.is(
    printable("a\n\r\t\u001b[0m\u009b1m\u007f\u202e\u2028\ud800ü😀"),
    "a\\n\\r\\t\\u001b[0m\\u009b1m\\u007f\\u202e\\u2028\\ud800ü😀",
  );
  assert.is(printableJson('"\u009b\u202e"'), '"\\u009b\\u202e"');
  assert.is(JSON.parse(printableJson(JSON.stringify("\u009b\u2066\u001b"))), "\u009b\u2066\u001b");
});

test("truncates to a number of characters", () => {
  assert.is(truncateText("abc", 3), "abc");
  assert.is(truncateText("😀😀😀😀", 3), "😀😀…");
});

test("formats local times with a zone label and a relative time", () => {
  const riga = withZoneLabels(zones.get("Europe/Riga"));
  const ms = Date.UTC(2026, 5, 1, 9, 0, 0, 250);
  assert.is(formatLocalTime(ms, riga), "2026-06-01 12:00:00 EEST");
  assert.is(formatLocalTime(ms, riga, { precise: true }), "2026-06-01 12:00:00.250 EEST");
  assert.is(formatLocalTime(ms - 250, riga, { precise: true }), "2026-06-01 12:00:00 EEST");
  assert.is(formatLocalTimeWithOffset(ms, riga), "2026-06-01 12:00:00 +03:00");
  assert.is(formatFullTime(ms, riga, ms - 90_000), "2026-06-01 12:00:00 EEST  in 1m 30s");
  assert.is(formatTimeInline(ms, riga, ms + 90_000), "2026-06-01 12:00:00 EEST (1m 30s ago)");
  assert.is(formatOffset(-(3 * 3_600_000 + 30 * 60_000)), "-03:30");
  assert.is(formatOffset(1_000 * (5 * 3_600 + 53 * 60 + 28)), "+05:53:28");
});

test("disambiguates repeated local times and never shows skipped ones", () => {
  const berlin = withZoneLabels(zones.get("Europe/Berlin"));
  const autumn = Date.UTC(2026, 9, 25, 0, 30);
  const shown = [-3_600_000, 0, 3_600_000, 7_200_000].map((ms) => formatLocalTime(autumn + ms, berlin).slice(11));
  assert.equal(shown, ["01:30:00 CEST", "02:30:00 CEST", "02:30:00 CET", "03:30:00 CET"]);
  const spring = Date.UTC(2026, 2, 29, 0, 59, 59);
  assert.equal(
    [0, 1_000].map((ms) => formatLocalTime(spring + ms, berlin).slice(11)),
    ["01:59:59 CET", "03:00:00 CEST"],
  );
  // The relative time is elapsed time, not the difference between wall clock readings.
  assert.is(formatFullTime(autumn + 3_600_000, berlin, autumn), "2026-10-25 02:30:00 CET  in 1h");
});

test("labels a zone with its common abbreviation, or else its offset", () => {
  const label = (zone: string, month: number): string =>
    withZoneLabels(zones.get(zone)).label(Date.UTC(2026, month, 10));
  assert.equal(
    ["UTC", "Etc/UTC", "Europe/London", "America/New_York", "Asia/Kathmandu", "America/Sao_Paulo"].map((zone) =>
      label(zone, 0),
    ),
    ["UTC", "UTC", "GMT", "EST", "+05:45", "-03:00"],
  );
  assert.is(label("Europe/London", 6), "BST");
  assert.is(label("Europe/Dublin", 6), "+01:00");
});

test("computes relative times from when the response arrives, not when the command started", () => {
  const context = createContext({});
  const realNow = Date.now;
  try {
    // Simulate a slow machine that takes 8 s to load the command and get a response.
    Date.now = () => realNow() + 8_000;
    assert.is(formatRelativeTime(realNow() + 6_000, context.nowMs()), "2s ago");
  } finally {
    Date.now = realNow;
  }
  assert.is(createContext({ now: "1970-01-01T00:00:05Z" }).nowMs(), 5_000);
});

test("formats relative times and durations with the two largest units", () => {
  assert.is(formatRelativeTime(0, 999), "now");
  assert.is(formatRelativeTime(0, 1_000), "1s ago");
  assert.is(formatRelativeTime(3 * 86_400_000 + 59_000, 0), "in 3d");
  assert.is(formatShortDuration(90_061_000), "1d 1h");
  assert.is(formatShortDuration(3_600_000), "1h");
});

test("formats run durations, sizes, and counts compactly", () => {
  assert.equal([0.04, 9.96, 12.4, 999, 1_500, 61_000].map(formatElapsed), [
    "0.0ms",
    "10.0ms",
    "12ms",
    "999ms",
    "1.5s",
    "1m 1s",
  ]);
  assert.equal([0, 1, 1_023, 1_536, 5 * 2 ** 40].map(formatBytes), [
    "0 bytes",
    "1 byte",
    "1,023 bytes",
    "1.5 KiB",
    "5.0 TiB",
  ]);
  assert.equal(
    [0, 1, 2].map((count) => pluralize(count, "run")),
    ["0 runs", "1 run", "2 runs"],
  );
});

test("omits the unknown duration of an interrupted attempt from event details", () => {
  const fields = { runId: "run_1", attempt: 1, error: { name: "Error", message: "gone" } };
  assert.is(formatEventDetail({ ...fields, durationMs: 0 }), "run_1 attempt 1 Error: gone");
  assert.is(formatEventDetail({ ...fields, durationMs: 5 }), "run_1 attempt 1 in 5.0ms Error: gone");
});

test.run();
