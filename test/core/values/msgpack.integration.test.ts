import { execFileSync } from "node:child_process";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { suite } from "../../support/suite.ts";

const test = suite("msgpack");

test("never decodes with msgpackr's native addon, which isn't thread-safe, even if the app loads it", () => {
  const app = `
    require("msgpackr-extract").extractStrings = () => "wrong";
    import("msgpackr")
      .then(() => import("./dist/src/core/model/payload.js"))
      .then(({ copyPayload }) => console.log(copyPayload("é".repeat(200))));`;

  const output = execFileSync(process.execPath, ["--eval", app], { cwd: repositoryPath(""), encoding: "utf8" });
  assert.is(output.trim(), "é".repeat(200));
});

test.run();
