import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("calendar intervals and end dates on the command line");

const monthly = "1mo --starts 2097-01-31T09:00 --tz Europe/Rome";
const inRome = ["2097-01-31T08:00", "2097-02-28T08:00", "2097-03-31T07:00"];

function dueTimes({ next }: Record<string, unknown>): string[] {
  return (next as { atMs: number }[]).map(({ atMs }) => new Date(atMs).toISOString().slice(0, 16));
}

function createDirectory() {
  const dataDir = join(scratchDirectory(), "data");
  const run = (command: string, ...args: string[]) => kron([...command.split(" "), ...args, "--data-dir", dataDir]);
  return { run, next: () => dueTimes(kronJson(["timer", "next", "bill", "-n", "3", "--data-dir", dataDir])) };
}

test("timer update clears the end, and changes the zone", () => {
  const { run, next } = createDirectory();
  run(`timer add bill --task bill --every ${monthly} --ends 2097-02-28T09:00`);
  assert.equal(next(), inRome.slice(0, 2));

  run("timer update bill --unset ends");
  assert.equal(next(), inRome);

  assert.is(run("timer update bill --starts 2097-01-31T10:00 --tz Asia/Tokyo").exitCode, 2);
  run("timer update bill --every 2w --tz Asia/Tokyo");
  assert.equal(next(), ["2097-01-31T00:00", "2097-02-14T00:00", "2097-02-28T00:00"]);
});

test("a local --at is in --tz", () => {
  const { run } = createDirectory();
  const at = "--at 2097-01-31T09:00 --tz";
  const dueAt = (id: string) => run(`job show ${id} --json`).stdout;

  run(`enqueue bill --id job ${at} Europe/Rome`);
  assert.match(dueAt("job"), String(Date.parse("2097-01-31T08:00Z")));
  run(`job update job ${at} Asia/Tokyo`);
  assert.match(dueAt("job"), String(Date.parse("2097-01-31T00:00Z")));
  assert.match(
    run(`timer add bill --task bill --json ${at} Europe/Rome`).stdout,
    String(Date.parse("2097-01-31T08:00Z")),
  );
});

test("errors name the missing flag", () => {
  const { run } = createDirectory();
  assert.match(run("timer add bill --task bill --every 1mo --tz Europe/Rome").stderr, "--starts");
  assert.match(run("timer add bill --task bill --every 1mo --starts 2097-01-31T09:00").stderr, "--tz");
  assert.match(run("timer add bill --task bill --every", "1 month").stderr, "--starts");
  assert.match(run("timer add bill --task bill --every 1m --starts 2097-01-31T09:00 --tz UTC").stderr, "1mo");
  assert.match(kron(["explain", "1 month"]).stderr, "--tz");
});

test("a config file's timer survives an export, and loses its end with the option", () => {
  const [source, copy] = [createDirectory(), createDirectory()];
  const config = join(scratchDirectory(), "kron.config.json");
  const sync = (ends?: string) => {
    const bill = { task: "bill", every: "1mo", starts: "2097-01-31T09:00", timezone: "Europe/Rome", ends };
    writeFileSync(config, JSON.stringify({ timezone: "Asia/Tokyo", timers: { bill } }));
    return source.run("sync --config", config).stdout;
  };
  sync("2097-02-28T09:00");
  assert.match(sync("2097-02-28T09:00"), "1 unchanged");

  const exported = join(scratchDirectory(), "timers.jsonl");
  writeFileSync(exported, source.run("export").stdout);
  copy.run("import", exported);
  assert.equal(copy.next(), inRome.slice(0, 2));

  sync();
  assert.equal(source.next(), inRome);
});

test("explain lists due times and clock changes, up to the end", () => {
  const explain = (args: string) => kronJson(["explain", ...args.split(" ")]);
  assert.equal(dueTimes(explain(`${monthly} --ends 2097-03-31T09:00`)), inRome);
  assert.equal(dueTimes(explain("36h --starts 2097-01-01T00:00Z -n 2")), ["2097-01-01T00:00", "2097-01-02T12:00"]);

  const weekly = "1w --starts 2097-03-31T02:30 --tz Europe/Rome";
  const effects = (args: string) => (explain(args).clockChanges as { effect: string }[]).map(({ effect }) => effect);
  assert.equal(effects(weekly), ["shifted", "run once", "shifted"]);
  assert.equal(effects(`${weekly} --ends 2097-06-01T00:00`), ["shifted"]);
  assert.is(kron(["explain", ...weekly.split(" "), "--dst", "skip"]).exitCode, 2);
});

test.run();
