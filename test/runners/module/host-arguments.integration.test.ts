import * as assert from "uvu/assert";
import { hostArguments } from "../../../src/runners/module/module-hosts.ts";
import { suite } from "../../support/suite.ts";

const test = suite("module host arguments");

test("forwards Node.js flags that apply to all of an app's processes", () => {
  const all = ["--max-old-space-size=256", "--import", "./hooks.js", "-r", "./early.cjs", "--enable-source-maps"];
  assert.equal(hostArguments(all), all);
});

test("drops every form of inline code", () => {
  for (const name of ["--eval", "--print", "-e", "-p", "-pe"]) {
    assert.equal(hostArguments(["--input-type=module", name, "run()", "--no-warnings"]), ["--no-warnings"], name);
  }
  assert.equal(hostArguments(["--eval=run()", "--no-warnings"]), ["--no-warnings"]);
});

test("drops debugger, watch, test and syntax check flags", () => {
  assert.equal(hostArguments(["--inspect-brk=9229", "--watch", "--test", "--check", "-c", "--debug-port=1"]), []);
});

test("drops a dropped flag's separate value, which Node.js would run as the script", () => {
  const flags = ["--input-type", "module", "--inspect-port", "9230", "--watch", "-r", "./early.cjs"];
  assert.equal(hostArguments(flags), ["-r", "./early.cjs"]);
});

test.run();
