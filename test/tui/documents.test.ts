import { readdirSync, readFileSync } from "node:fs";
import { equal, ok } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { suite } from "../support/suite.ts";
import { renderScreenshot, screenshotPath, screenshots } from "./picture.ts";
import { goldenPath } from "./screens.ts";

const test = suite("terminal UI screenshots");

const screens = readdirSync(repositoryPath("test/golden/tui")).map((name) =>
  readFileSync(repositoryPath(`test/golden/tui/${name}`), "utf8"),
);

test("docs/operations/tui.md matches the golden screens", () => {
  const text = readFileSync(repositoryPath("docs/operations/tui.md"), "utf8");
  const shown = [...text.matchAll(/^```text\n( kron [\s\S]*?\n)```$/gm)].map(([, picture = ""]) => picture);
  equal(shown.length, 1);
  for (const picture of shown) ok(screens.includes(picture), `no golden screen matches:\n${picture}`);
});

for (const { screen, columns, rows, path } of screenshots) {
  test(`${path} is up to date (node dist/test/tui/regenerate.js)`, () => {
    equal(readFileSync(screenshotPath(path), "utf8"), renderScreenshot(screen, columns, rows));
  });

  test(`${path} is well formed and contains the golden screen's text`, () => {
    const svg = readFileSync(screenshotPath(path), "utf8");
    const golden = readFileSync(goldenPath(screen, columns, rows), "utf8");
    const words = [...svg.matchAll(/<text [^>]*>([^<]*)<\/text>/g)].map(([, text = ""]) => text);
    const text = words.join("").replaceAll("&lt;", "<").replaceAll("&amp;", "&").replace(/\s/g, "");
    equal(text, golden.replace(/[\s▁-█]/g, ""));
    equal(svg.match(/<(?:svg|g|text|title)\b/g)?.length, svg.match(/<\/(?:svg|g|text|title)>/g)?.length);
    ok(!/&(?!lt;|amp;)/.test(svg));
  });
}

test("README.md references a generated screenshot", () => {
  const text = readFileSync(repositoryPath("README.md"), "utf8");
  const [shown] = [...text.matchAll(/!\[[^\]]+\]\(([^)]+\.svg)\)/g)].map(([, path]) => path);
  ok(
    screenshots.some(({ path }) => path === shown),
    shown,
  );
});

test.run();
