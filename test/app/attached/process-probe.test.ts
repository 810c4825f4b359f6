/** Tests how the leader decides whether an app's process has exited. */

import { is } from "uvu/assert";
import { createAppId, createProcessProbe } from "../../../src/attach/app-processes.ts";
import { readBootId } from "../../../src/disk/lock.ts";
import { suite } from "../../support/suite.ts";

const test = suite("process probe");

test("doesn't report a live app as gone if it couldn't read its own start time", () => {
  const id = createAppId().split("/").with(2, "0").join("/");
  is.not(createProcessProbe("unused", false).conditionOf(id), "gone");
});

test("doesn't report a live app as gone if it couldn't read the boot ID", () => {
  const id = createAppId().replace(readBootId(), "");
  is.not(createProcessProbe("unused", false).conditionOf(id), "gone");
});

test.run();
