import { existsSync, readdirSync, readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { displayWidth } from "../../src/text/width.ts";
import { layout } from "../../src/tui/layout/layout.ts";
import { rowText } from "../../src/tui/layout/row.ts";
import { suite } from "../support/suite.ts";
import { after, clusteredStats, connected, keys, modelOf } from "./example.ts";
import { goldenPath, screens, screenText, sizes } from "./screens.ts";

const test = suite("golden screens");

for (const name of Object.keys(screens)) {
  for (const [columns, rows] of sizes) {
    test(`${name} at ${columns}×${rows} matches its golden file (node dist/test/tui/regenerate.js)`, () => {
      const path = goldenPath(name, columns, rows);
      assert.ok(existsSync(path), `${path} doesn't exist`);
      assert.fixture(screenText(name, columns, rows), readFileSync(path, "utf8"));
    });
  }
}

test("there are no stale golden files", () => {
  const known = Object.keys(screens).flatMap((name) => sizes.map(([columns, rows]) => goldenPath(name, columns, rows)));
  const actual = readdirSync(repositoryPath("test/golden/tui")).map((name) =>
    repositoryPath(`test/golden/tui/${name}`),
  );
  assert.equal(actual.sort(), known.sort());
});

test("every screen exactly fills a terminal of any size", () => {
  for (const [name, create] of Object.entries(screens)) {
    for (const columns of [1, 20, 59, 79, 80, 81, 100, 121, 240]) {
      for (const rows of [1, 3, 5, 10, 24, 70]) {
        const lines = layout(create(columns, rows), columns, rows);
        assert.is(lines.length, rows, `${name} ${columns}×${rows}`);
        for (const line of lines)
          assert.is(displayWidth(rowText(line)), columns, `${name} ${columns}×${rows}: ${rowText(line)}`);
      }
    }
  }
});

test("the timer list's title isn't truncated when the filter has wide characters", () => {
  const model = after(modelOf(80, 24), ...keys("4", "/", ..."日本"));
  assert.match(layout(model, 80, 24).map(rowText)[2] ?? "", /\/日本 +$/);
});

test("the Cluster view identifies nodes by name", () => {
  const base = clusteredStats();
  const { cluster } = base.status;
  assert.ok(cluster);
  const nodes = cluster.nodes.map((node) => ({ ...node, name: `board-${5 - node.id}` }));
  const stats = { ...base, status: { ...base.status, cluster: { ...cluster, nodes } } };
  const model = modelOf(80, 24, ...connected, { kind: "stats", stats }, ...keys("8"));
  const text = layout(model, 80, 24).map(rowText).join("\n");
  assert.match(text, /node board-4.*board-4 \(here\) +leader.*board-2 +voter +down/s);
});

test("the Processes view names each process, and the ones that are unresponsive or lost", () => {
  const model = modelOf(100, 30, ...connected, ...keys("7"));
  assert.ok(model.stats);
  const named = (name: string) => ({ name, host: "web-1", pid: 1 });
  const status = {
    ...model.stats.status,
    apps: [{ pid: 1, state: "ready", process: named("mail-worker"), unresponsiveSinceMs: model.nowMs }],
    lost: [{ kind: "application", process: named("video-worker"), atMs: model.nowMs - 60_000, isMissing: true }],
  } as const;

  const text = layout({ ...model, stats: { ...model.stats, status } }, 100, 30)
    .map(rowText)
    .join("\n");
  assert.match(text, /mail-worker +web-1 +1 +unresponsive/);
  assert.match(text, /Lost in the last 24 hours.*\n +video-worker on web-1, pid 1, 1m/);
});

test("the Processes view shows no scheduler process for saved data", () => {
  const live = modelOf(80, 24, ...connected, ...keys("7"));
  const saved = { ...live, connection: { kind: "files", holder: undefined } } as const;
  assert.match(layout(live, 80, 24).map(rowText).slice(2).join("\n"), /pid \d/);
  assert.not.match(layout(saved, 80, 24).map(rowText).slice(2).join("\n"), /pid \d/);
});

test.run();
