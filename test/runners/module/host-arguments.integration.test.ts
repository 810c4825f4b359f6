import * as assert from "uvu/assert";
import { hostArguments } from "../../../src/runners/module/module-hosts.ts";
import { suite } from "../../support/suite.ts";

const test = suite("runners/host-arguments");

test("hostArguments() passes on the arguments for every process of an application", () => {
  const all = ["--max-old-space-size=256", "--import", "./hooks.js", "-r", "./early.cjs", "--enable-source-maps"];
  assert.equal(hostArguments(all), all);
});

test("hostArguments() leaves out code from the command line, in all forms", () => {
  for (const name of ["--eval", "--print", "-e", "-p", "-pe"]) {
    assert.equal(hostArguments(["--input-type=module", name, "run()", "--no-warnings"]), ["--no-warnings"], name);
  }
  assert.equal(hostArguments(["--eval=run()", "--no-warnings"]), ["--no-warnings"]);
});

test("hostArguments() keeps debuggers, watchers and checks back", () => {
  assert.equal(hostArguments(["--inspect-brk=9229", "--watch", "--test", "--check", "-c", "--debug-port=1"]), []);
});

test.run();
