import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import {
  joinNodeOptions,
  resolvePreloads,
  splitNodeOptions,
  withoutPreloads,
} from "../../src/system/process/node-options.ts";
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

test("withoutPreloads keeps flags and Yarn's loader, and drops other preloads and debuggers", () => {
  const NODE_OPTIONS = `-r a.cjs --use-openssl-ca --import=./b.mjs --require "/my app/.pnp.cjs" --inspect-brk=9230 --experimental-loader=file:///app/.pnp.loader.mjs --import c`;
  const kept = `--use-openssl-ca --require "/my app/.pnp.cjs" --experimental-loader file:///app/.pnp.loader.mjs`;
  equal(withoutPreloads({ NODE_OPTIONS, TZ: "UTC" }), { NODE_OPTIONS: kept, TZ: "UTC" });
});

test.run();
