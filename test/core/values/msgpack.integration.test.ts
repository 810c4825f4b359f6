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

for (const entry of ["testing.js", "testing.cjs"]) {
  test(`an app's msgpackr extension doesn't change how ${entry} stores a payload`, () => {
    const load = entry.endsWith(".cjs") ? "require" : "await import";
    const app = `(async () => {
      const { addExtension } = ${load}("msgpackr/pack");
      addExtension({ Class: Date, type: 1, write: (date) => date.toISOString(), read: (text) => new Date(text) });

      const kron = await (${load}("./dist/lib/${entry}")).createTestKron({ logger: false });
      const job = await kron.enqueue("remind", { due: new Date(1_000) });
      console.log((await job.get()).payload.due.toISOString());
      await kron.shutdown();
    })()`;

    const output = execFileSync(process.execPath, ["--eval", app], { cwd: repositoryPath(""), encoding: "utf8" });
    assert.is(output.trim(), "1970-01-01T00:00:01.000Z");
  });
}

test.run();
