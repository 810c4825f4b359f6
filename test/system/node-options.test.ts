import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { joinNodeOptions, resolvePreloads, splitNodeOptions } from "../../src/system/process/node-options.ts";
import { suite } from "../support/suite.ts";

const test = suite("NODE_OPTIONS");

test("only spaces outside double quotes separate words, and backslashes only escape inside them", () => {
  const words = ["--title=a b", String.raw`C:\dir`, String.raw`say "hi" \ bye`, "it's"];
  equal(splitNodeOptions(String.raw` --title="a b"  C:\dir "say \"hi\" \\ bye" it's`), words);
  equal(splitNodeOptions(joinNodeOptions(words)), words);
  equal(splitNodeOptions(undefined), []);
});

test("preloaded files and packages become absolute", () => {
  const [manifest, uvu] = [repositoryPath("package.json"), createRequire(import.meta.url).resolve("uvu")];
  const resolved = resolvePreloads("--require=uvu -r ./package.json --import uvu --title uvu", repositoryPath(""));
  const expected = [`--require=${uvu}`, "-r", manifest, "--import", pathToFileURL(uvu).href, "--title", "uvu"];
  equal(splitNodeOptions(resolved), expected);
});

test("everything else is left as it was written", () => {
  const text = '--require "/a b.js"  --import=node:fs -r ./missing.js --import=file:///c.js --max-old-space-size=64';
  is(resolvePreloads(text, repositoryPath("")), text);
});

test.run();
