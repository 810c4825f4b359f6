import { gzipSync } from "node:zlib";
import * as assert from "uvu/assert";
import { icon, script, style } from "../../src/ui/assets.js";
import { suite } from "../support/suite.ts";
import { repositoryFiles } from "../tooling/source-files.ts";

const test = suite("dashboard assets");

test("total at most 150 kB gzipped", () => {
  const bytes = [script, style, icon].reduce((sum, text) => sum + gzipSync(text).length, 0);
  assert.ok(bytes > 20_000 && bytes <= 150_000, `${bytes} bytes`);
});

test("reference no external servers", () => {
  const addresses = [script, style, icon].join(" ").match(/(?:https?:)?\/\/[a-z0-9-]+\.[a-z][^\s"'`)]*/g) ?? [];
  assert.equal(
    addresses.filter((address) => !address.startsWith("http://www.w3.org/")),
    [],
  );
});

test("never turn strings into HTML or code", () => {
  const sources = repositoryFiles().filter(({ path }) => path.startsWith("browser/"));
  assert.ok(sources.length > 20);
  const unsafe = sources.filter(({ text }) => /innerHTML|outerHTML|insertAdjacentHTML|\beval\(/i.test(text));
  assert.equal(
    unsafe.map(({ path }) => path),
    [],
  );
});

test.run();
