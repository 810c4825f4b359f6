import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { dirname } from "node:path";
import * as assert from "uvu/assert";
import { Preload } from "../../src/supervisor/app-process.ts";
import { suite } from "../support/suite.ts";

const test = suite("app preload");

test("discards a fallback copy that couldn't be written, and writes it again", () => {
  const { existsSync, writeFileSync } = fs;
  const preload = new Preload();
  const original = preload.path();
  let failedPath = "";
  Object.assign(fs, {
    existsSync: (path: string) => path !== original && existsSync(path),
    writeFileSync: (path: string, text: Buffer) => {
      if (failedPath !== "") return writeFileSync(path, text);
      failedPath = path;
      writeFileSync(path, "");
      throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
    },
  });
  syncBuiltinESMExports();
  try {
    assert.is(preload.path(), original);
    const copy = preload.path();
    assert.is.not(copy, original);
    assert.ok(fs.readFileSync(copy).equals(fs.readFileSync(original)));
    assert.is(preload.path(), copy, "a process may still be loading it");
    preload.close();
    assert.equal([failedPath, copy].map(dirname).filter(existsSync), []);
  } finally {
    Object.assign(fs, { existsSync, writeFileSync });
    syncBuiltinESMExports();
  }
});

test.run();
