/** Text as people type it, and files as their editors and shells save them. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseCrontab } from "../../bin/commands/config/crontab-lines.ts";
import { readLines } from "../../bin/commands/data/read-lines.ts";
import { checkZone } from "../../bin/format/times.ts";
import { loadConfigFile } from "../../src/config/read-config.ts";
import { parseDataDir } from "../../src/core/options/option-parser.ts";
import { parseQueueLimits } from "../../src/core/options/queue-options.ts";
import { parseCalendarInterval } from "../../src/core/time/calendar.ts";
import { parseDuration } from "../../src/core/time/duration.ts";
import { parseMoment } from "../../src/core/time/moment.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { parseNodeFlags } from "../../src/host/nodes/node-options.ts";
import { readTokenFile, tokenFileName } from "../../src/server/auth/token-file.ts";
import { createDecoder } from "../../src/system/decode-text.ts";
import { systemClock } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";

const test = suite("typed input");
const recurrences = new Recurrences(systemZones());
let directory = "";

test.beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "kron-input-"));
});
test.afterEach(() => rmSync(directory, { recursive: true, force: true }));

function write(name: string, content: string | Buffer): string {
  writeFileSync(join(directory, name), content, { mode: 0o600 });
  return join(directory, name);
}

const load = async (path: string) => (await loadConfigFile({ path, directory, clock: systemClock() }))?.exported;

async function exportLines(content: Buffer) {
  const lines = [];
  const progress = { begin: () => undefined, add: () => undefined };
  for await (const line of readLines(write("export.jsonl", content), progress)) lines.push(line);
  return lines;
}

const cronOf = (expression: string, timezone = "UTC") =>
  ({ kind: "cron", expression, timezone, dst: "vixie", dayMatch: "or" }) as const;

const savers: Record<string, (text: string) => Buffer> = {
  "a byte order mark": (text) => Buffer.from(`\ufeff${text}`),
  "PowerShell's UTF-16": (text) => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le"),
  "big-endian UTF-16": (text) => Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
  "bare carriage returns": (text) => Buffer.from(text.replaceAll("\n", "\r")),
  "doubled carriage returns": (text) => Buffer.from(text.replaceAll("\n", "\r\r\n")),
};

for (const [how, save] of Object.entries(savers)) {
  test(`a config, a crontab, and token files with ${how} give the clean result`, async () => {
    const config = { timers: { letter: { payload: "José" } } };
    assert.deepEqual(await load(write("KRON.JSON", save(JSON.stringify(config, null, 2)))), config);

    const crontab = "# Täglich\nTO=José\n0 3 * * * echo Büro\n";
    const bytes = save(crontab);
    assert.deepEqual(
      parseCrontab(createDecoder(bytes).decode(bytes), false).entries,
      parseCrontab(crontab, false).entries,
    );

    const token = "token-of-an-admin";
    assert.equal(parseNodeFlags({ clusterTokenFile: write("token", save(`${token}\n`)) }, {}).clusterToken, token);

    write(tokenFileName, save(JSON.stringify({ tokens: [{ name: "ci", token, role: "admin" }] }, null, 2)));
    assert.equal(readTokenFile(nodeDisk, directory)?.[0]?.name, "ci");
  });

  test(`an export with ${how} gives the clean lines`, async () => {
    // The long line spans several reads, and in UTF-16, these characters contain a line feed's byte.
    const texts = ['"José\ufffd"', `"${"Ċ😊ਊ".repeat(20_000)}"`, "{}"];
    const lines = await exportLines(save(texts.join("\n")));
    assert.deepEqual(
      lines.map(({ text }) => text),
      texts,
    );
  });
}

test("Windows-1252 is refused by name, except in a crontab's comments", async () => {
  const latin1 = (text: string) => Buffer.from(text, "latin1");
  await assert.rejects(load(write("kron.config.json", latin1('{"name":"Büro"}'))), /UTF-8/);
  await assert.rejects(load(write("kron.config.mjs", latin1('export default { name: "Büro" }'))), /UTF-8/);
  assert.throws(() => parseNodeFlags({ clusterTokenFile: write("token", latin1("ä".repeat(20))) }, {}), /UTF-8/);

  const bytes = latin1("# Täglich\n0 3 * * * echo a\n0 4 * * * echo Büro\n");
  const { entries, problems } = parseCrontab(createDecoder(bytes, { fatal: false }).decode(bytes), false);
  assert.deepEqual([entries.map(({ line }) => line), problems.map(({ line }) => line)], [[2], [3]]);
});

test("an export's undecodable line is named, even if it's cut off in a character", async () => {
  await assert.rejects(exportLines(Buffer.from("1\r\n\r\nBüro\r\n4", "latin1")), /Line 3 isn't valid UTF-8/);
  await assert.rejects(exportLines(Buffer.from("1\né").subarray(0, -1)), /Line 2 isn't valid UTF-8/);
});

test("a JSON config may be indented with no-break spaces, but may not repeat a key", async () => {
  assert.deepEqual(await load(write("a.json", '{\u00a0"a":\u00a0"\\"\u00a0{"}')), { a: '"\u00a0{' });
  assert.deepEqual(await load(write("b.json", '{"a":{"a":"a"},"b":[{"a":1},{"a":2}]}')), {
    a: { a: "a" },
    b: [{ a: 1 }, { a: 2 }],
  });
  await assert.rejects(load(write("c.json", '{"timers":{"x":{},\n"\\u0078" :{}}}')), /"x" on line 2/);
});

test("a crontab's no-break space is named, unless it's quoted", () => {
  const lines = ["*/5 \u00a0 * * * * echo", "0 3 * * * \u00a0 echo", "0 3 * * * echo '1\u00a0kg'", "\u00a0# Note"];
  const { entries, problems } = parseCrontab(lines.join("\n"), false);
  assert.deepEqual(
    entries.map(({ line }) => line),
    [3],
  );
  assert.deepEqual(
    problems.map(({ message }) => /no-break/.test(message)),
    [true, true],
  );
});

test("a zone's abbreviation is refused in a new schedule, but a stored one still compiles", () => {
  for (const zone of ["BST", "est", "AST", "IST"]) {
    assert.throws(() => checkZone(zone, "--tz"), { code: "KRON_ZONE_INVALID" });
    const calendar = { kind: "calendar", count: 1, unit: "day", first: 0, timezone: zone } as const;
    for (const schedule of [cronOf("0 9 * * *", zone), calendar]) {
      assert.throws(() => recurrences.compile("t", schedule), { code: "KRON_ZONE_INVALID" });
      assert.equal(recurrences.compileStored("t", schedule).zone.name.toLowerCase(), zone.toLowerCase());
    }
  }
  for (const zone of ["UTC", "GMT", "CET", "EST5EDT", "Japan"]) {
    assert.equal(recurrences.compile("t", cronOf("0 9 * * *", zone)).zone.name, zone);
  }
});

test("only the day fields of a new schedule accept a question mark", () => {
  for (const [expression, field] of [
    ["0 12 * * ? *", "month"],
    ["0 12 ? * MON-FRI *", "hour"],
    ["? 12 * * *", "minute"],
    ["? 0 12 * * * 2030", "second"],
  ] as const) {
    assert.throws(
      () => recurrences.compile("t", cronOf(expression)),
      ({ details }) => details.field === field,
    );
  }
  for (const expression of ["0 12 * * ?", "0 12 ? * MON", "0 0 12 ? * MON *", "@daily"]) {
    assert.ok(recurrences.compile("t", cronOf(expression)));
  }
  assert.ok(recurrences.compileStored("t", cronOf("0 12 * * ? *")));
});

test("a data directory with an env file's leftovers is refused", () => {
  for (const path of [
    '"/data"',
    "'/data'",
    "/data\r",
    "/data ",
    " /data",
    "$HOME/kron",
    `/a/\${APP}`,
    "/a/$USER/b",
    "%APPDATA%\\kron",
  ]) {
    assert.throws(() => parseDataDir(path, "KRON_HOME"), { details: { option: "KRON_HOME" } }, path);
  }
  for (const path of ["/home/o'neil/my app/.kron", "C:\\$Data\\kron", "/srv/100%/kron"]) {
    assert.equal(parseDataDir(path, "KRON_HOME"), path);
  }
});

test("durations, rates, and intervals with only one meaning are accepted", () => {
  const spellings = {
    "90 min": "90m",
    "30 sec": "30s",
    "1 hr": "1h",
    "1H": "1h",
    "1 Hour": "1h",
    "2 Wks 5 MS": "2w5ms",
  };
  for (const [typed, plain] of Object.entries(spellings)) {
    assert.equal(parseDuration(typed, "after"), parseDuration(plain, "after"));
  }
  for (const typed of ["1M", "1 Month", "1800000000 Secs"]) {
    assert.throws(() => parseDuration(typed, "after"), { code: "KRON_DURATION_INVALID" });
  }

  for (const rate of ["10/min", "10/Minute"])
    assert.deepEqual(parseQueueLimits({ rate }), parseQueueLimits({ rate: "10/1m" }));
  assert.deepEqual(parseCalendarInterval("1 Month"), { count: 1, unit: "month" });
  assert.deepEqual(parseCalendarInterval("2 wks"), { count: 14, unit: "day" });
  assert.equal(parseCalendarInterval("1M"), undefined);
});

test("a filter's time without an offset is in the viewer's zone", () => {
  const context = { nowMs: 0, zone: systemZones().get("Europe/London") };
  assert.equal(parseMoment("2027-07-01 09:00", "--since", context), Date.parse("2027-07-01T08:00Z"));
  assert.equal(parseMoment("2027-01-01T09:00:00.5", "--until", context, true), Date.parse("2027-01-01T09:00:00.501Z"));
});

test.run();
