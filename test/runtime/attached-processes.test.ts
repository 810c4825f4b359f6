import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal } from "uvu/assert";
import { attachedName, noteAttached, readAttached } from "../../src/runtime/attached-processes.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("runtime/attached-processes");
const noProcess = 2 ** 22 + 1;

test("only processes that may still exist are expected, and none from before a restart of the machine", () => {
  const directory = scratchDirectory();
  equal(readAttached(directory), []);
  const own = attachedName();
  const [space, pid, startTicks] = own.split("/");
  const inOtherContainer = `other/${noProcess}/1/a`;
  const withSameId = `${space}/${pid}/${Number(startTicks) + 1}/a`;
  noteAttached(directory, [own, `${space}/${noProcess}/1/a`, withSameId, inOtherContainer]);
  equal(readAttached(directory), [own, inOtherContainer]);
  const path = join(directory, "kron.attached");
  writeFileSync(path, readFileSync(path, "utf8").replace(/"bootId":"[^"]*"/, '"bootId":"earlier"'));
  equal(readAttached(directory), []);
});

test.run();
