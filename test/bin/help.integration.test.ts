import * as assert from "uvu/assert";
import { wrapCommandLine } from "../../bin/help.ts";
import { createProgram } from "../../bin/program.ts";
import { suite } from "../support/suite.ts";
import { kron } from "./command-line.ts";
import { allCommands, resolveCommand, shellWords } from "./command-tree.ts";

const test = suite("CLI help");
const commands = allCommands();

test("every command and option has a description", () => {
  assert.ok(commands.size > 40, "the tree was walked");
  for (const [path, command] of commands) {
    assert.ok(command.description().length > 5, path);
    for (const { flags, description } of command.options) assert.ok(description.length > 5, `${path} ${flags}`);
  }
});

test("the overview fits on one screen, and names every command", () => {
  const program = createProgram();
  const help = program.helpInformation();
  assert.ok(help.trimEnd().split("\n").length <= 24);

  const words = new Set(help.split(/[\s,()]+/));
  const visible = program
    .createHelp()
    .visibleCommands(program)
    .map((command) => command.name());
  assert.equal(
    visible.filter((name) => !words.has(name) && name !== "completion"),
    [],
  );
});

test("every command has at least one example that invokes it", () => {
  for (const [path, { examples, commands: subcommands }] of commands) {
    assert.ok(examples.length > 0, path);
    for (const { line, caption } of examples) {
      assert.ok(caption.length > 5, path);
      const reached = shellWords(line)
        .filter(([program]) => program === "kron")
        .map(([, ...words]) => resolveCommand(words));
      assert.ok(reached.length > 0, line);
      const isOwn = reached.some(
        (resolved) => resolved === path || (subcommands.length > 0 && resolved.startsWith(`${path} `)),
      );
      assert.ok(isOwn, `${line} is an example for ${path}, but resolves to ${reached}`);
    }
  }
});

test("the example check catches invalid command lines", () => {
  assert.throws(() => resolveCommand(["timer", "lst"]), /Unknown command: kron timer lst/);
  assert.throws(() => resolveCommand(["timer", "list", "--stat", "dead"]), /Unknown option: --stat/);
  assert.throws(() => resolveCommand(["timer", "status"]), /Missing required argument/);
  assert.is(resolveCommand(["timer", "rm", "a"]), "kron timer remove");
  assert.equal(shellWords("a 'b c' | kron \"d\" > e"), [
    ["a", "b c"],
    ["kron", "d"],
  ]);
});

test("help wraps to the terminal width, from 40 up to 100 columns", () => {
  for (const columns of [40, 60, 80, 132, 400]) {
    for (const [path, command] of allCommands()) {
      // The overview is laid out by hand, for 80 columns.
      if (path === "kron" && columns < 80) continue;
      command.configureOutput({ getOutHelpWidth: () => columns });
      for (const line of command.helpInformation().split("\n")) {
        const isOneWord = !line.trim().replace(/ \\$/, "").includes(" ") || /^\s*# \S+$/.test(line);
        assert.ok(
          line.length <= Math.min(columns, 100) || isOneWord || isQuoted(line),
          `${path} at ${columns}: ${line}`,
        );
        assert.is(line, line.trimEnd());
      }
    }
  }
});

/** A quoted shell word can't be wrapped. */
function isQuoted(line: string): boolean {
  return /^\s*(--\S+ )?['"].*['"]( \\)?$/.test(line);
}

test("wrapping an example doesn't change the command", () => {
  for (const { examples } of commands.values()) {
    for (const { line } of examples) {
      for (const width of [30, 50, 80]) {
        assert.equal(shellWords(wrapCommandLine(line, width).join("\n")), shellWords(line), `${width}: ${line}`);
      }
    }
  }
});

test("commands are grouped and listed before the options", () => {
  const help = kron(["help", "--all"]).stdout;
  const positions = [
    "Timers and jobs:",
    "Monitoring:",
    "Processes:",
    "Configuration:",
    "Servers and clusters:",
    "Data:",
    "Help:",
    "Options:",
    "Examples:",
    "Exit codes:",
  ].map((title) => help.indexOf(`\n${title}\n`));
  assert.ok(positions.every((position) => position > 0));
  assert.equal(
    positions,
    [...positions].sort((a, b) => a - b),
  );
  assert.not.match(help, /\nCommands:/, "every command has a group");
});

test("kron help shows help for any command", () => {
  const expected = kron(["timer", "add", "--help"]).stdout;
  assert.match(expected, /^Usage: kron timer add \[options\] <timer> \[command\.\.\.\]\n/);
  assert.equal(kron(["help", "timer", "add"]), { exitCode: 0, stdout: expected, stderr: "" });
  assert.equal(kron(["timers", "help", "add"]).stdout, expected);
  assert.equal(kron(["help"]).stdout, kron(["--help"]).stdout);
  const { exitCode, stderr } = kron(["help", "timer", "lst"]);
  assert.is(exitCode, 2);
  assert.match(stderr, /Did you mean list\?/);
});

test.run();
