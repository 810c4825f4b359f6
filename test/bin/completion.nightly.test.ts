/**
 * Tests the `kron completion` scripts in real shells, both by calling their functions and by typing into a terminal.
 */

import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { hasTmux, Terminal } from "../tui/tmux.ts";
import { fingerprint, kron, programPath, scratchDirectory, shimScriptBody } from "./command-line.ts";
import { type LiveProcess, startRuntime } from "./live-process.ts";

const test = suite("shell completion");

const home = scratchDirectory();
const dataDir = join(home, "a data dir");
const tools = join(home, "bin");
const specialIds = [
  'it\'s $HOME "x" `y`',
  "a b",
  "back\\slash",
  "star*?",
  "semi;colon&more",
  "(paren)",
  "ünï✓",
  "-dash",
];
const ids = ["nightly", "nightly-report", "reports:daily", "reports:weekly", ...specialIds];
const env: Record<string, string> = {
  HOME: home,
  KRON_HOME: dataDir,
  LANG: "C.UTF-8",
  LC_ALL: "C.UTF-8",
  TERM: "xterm",
  PATH: `${tools}${delimiter}${process.env.PATH ?? ""}`,
};
let runtime: LiveProcess | undefined;

test.before(async () => {
  mkdirSync(tools);
  writeFileSync(join(tools, "kron"), `#!/bin/sh\n${shimScriptBody}\n`);
  chmodSync(join(tools, "kron"), 0o755);
  for (const shell of ["bash", "zsh", "fish"]) {
    const { exitCode, stdout, stderr } = kron(["completion", shell]);
    assert.equal([exitCode, stderr], [0, ""]);
    writeFileSync(join(home, `kron.${shell}`), stdout);
  }
  const seeder = new Kron({ dataDir, logger: quiet });
  for (const id of ids) await seeder.schedule(id, { every: "1h" }, () => undefined);
  await seeder.start();
  await seeder.shutdown();
});

test.after(async () => await runtime?.kill());

function hasShell(name: string): boolean {
  return spawnSync(name, ["-c", "exit 0"], { stdio: "ignore" }).status === 0;
}

function shellTest(name: string, title: string, body: () => void | Promise<void>, hasTerminal = true): void {
  if (hasShell(name) && hasTerminal) test(`${name} ${title}`, body);
  else test.skip(`${name} ${title}`, `${hasTerminal ? name : "tmux"} is not installed`);
}

/** Returns bash's completions for each line, using a single bash process. */
function bashCompletions(lines: readonly string[]): string[][] {
  const script = `source "$HOME/kron.bash"
for COMP_LINE in "$@"; do
  COMP_POINT=\${#COMP_LINE} COMPREPLY=()
  _kron
  printf '%s\\n' "\${COMPREPLY[@]}" ''
  echo .
done`;
  const { status, stdout, stderr } = spawnSync("bash", ["--norc", "-c", script, "bash", ...lines], {
    env,
    cwd: home,
    encoding: "utf8",
  });
  assert.equal([status, stderr], [0, ""]);
  const blocks = stdout.split("\n.\n").slice(0, -1);
  return blocks.map((block) => block.split("\n").filter((line) => line !== ""));
}

type Case = readonly [line: string, completions: readonly string[]];

/**
 * Asserts the completions for each line. Completion gives up when `kron` takes more than two seconds, so mismatches are
 * retried.
 */
async function expectCompletions(
  getCompletions: (lines: readonly string[]) => string[][],
  expected: readonly Case[],
): Promise<void> {
  const first = getCompletions(expected.map(([line]) => line));
  const textOf = (completions: readonly string[]): string => [...completions].sort().join("\n");
  for (const [index, [line, expectedWords]] of expected.entries()) {
    let completions = first[index] ?? [];
    const isComplete = (): boolean => {
      if (textOf(completions) !== textOf(expectedWords)) [completions = []] = getCompletions([line]);
      return textOf(completions) === textOf(expectedWords);
    };
    await until(isComplete, () => `${line} completes to ${expectedWords.join()} (got ${completions.join()})`);
  }
}

const cases: readonly Case[] = [
  ["kron ti", ["timer"]],
  ["kron job re", ["remove", "resume", "retry"]],
  ["kron --json job hi", ["history"]],
  ["kron --data-dir x job hi", ["history"]],
  ["kron timer list --sta", ["--state"]],
  ["kron timer list --state or", ["orphaned"]],
  ["kron timer list --state dead,pa", ["dead,paused"]],
  ["kron explain '* * * * *' --dst ", ["vixie", "fixed", "wildcard", "skip"]],
  ["kron import cr", ["crontab"]],
  ["kron help job hi", ["history"]],
  ["kron completion ", ["bash", "zsh", "fish"]],
  ["kron --tz Europe/Rig", ["Europe/Riga"]],
  ["kron timer status nig", ["nightly", "nightly-report"]],
  ["kron timer rm nightly-", ["nightly-report"]],
  ["kron job list --timer nightly-", ["nightly-report"]],
  ["kron timer status nightly no", []],
  ["kron job frobnicate ", []],
];

shellTest("bash", "completes commands, options, option values, and IDs", () =>
  expectCompletions(bashCompletions, [
    ...cases,
    // bash starts a new word after the equals sign.
    ["kron timer list --state=dea", ["dead"]],
    ['kron --data-dir "a da', ["a data dir"]],
  ]),
);

shellTest("bash", "matches quoted IDs and keeps the word's quoting style", () =>
  expectCompletions(bashCompletions, [
    ["kron timer status it", ['it\\\'s\\ \\$HOME\\ \\"x\\"\\ \\`y\\`']],
    ["kron timer status 'it", ["it'\\''s $HOME \"x\" `y`"]],
    ['kron timer status "it', ['it\'s \\$HOME \\"x\\" \\`y\\`']],
    ["kron timer status it\\'s\\ ", ['it\\\'s\\ \\$HOME\\ \\"x\\"\\ \\`y\\`']],
    ["kron timer status a\\ ", ["a\\ b"]],
    ["kron timer status reports:d", ["daily"]],
    ["kron timer status 'reports:d", ["reports:daily"]],
    ["kron timer status ba", ["back\\\\slash"]],
    ["kron timer status ü", ["ünï✓"]],
    ["kron timer status \\(", ["\\(paren\\)"]],
    ["kron timer status st", ["star\\*\\?"]],
    ["kron timer status se", ["semi\\;colon\\&more"]],
  ]),
);

/** Returns fish's completions for each line. */
function fishCompletions(lines: readonly string[]): string[][] {
  const script = `source $HOME/kron.fish\nfor line in $argv\ncomplete -C $line\necho .\nend`;
  const { status, stdout, stderr } = spawnSync("fish", ["--no-config", "-c", script, ...lines], {
    env,
    cwd: home,
    encoding: "utf8",
  });
  assert.equal([status, stderr], [0, ""]);
  const blocks = stdout.split(/^\.\n/m).slice(0, -1);
  return blocks.map((block) =>
    block
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => line.split("\t")[0] ?? ""),
  );
}

shellTest("fish", "completes commands, options, option values, and IDs", () =>
  expectCompletions(fishCompletions, [
    ...cases,
    ["kron timer list --state=dea", ["--state=dead"]],
    ["kron timer status it", ['it\'s $HOME "x" `y`']],
  ]),
);

/** Types into the shell in a real terminal and checks the screen. */
async function typeInto(shell: string, args: readonly string[], setup: string): Promise<void> {
  writeFileSync(join(home, ".zshrc"), setup);
  writeFileSync(join(home, ".kronrc"), setup);
  const terminal = new Terminal(args, { columns: 120, env: { ...env, ZDOTDIR: home }, program: [shell] });
  /** Completion gives up when `kron` takes more than two seconds, so press Tab again if nothing appears. */
  const complete = async (text: string, pattern: RegExp): Promise<void> => {
    terminal.type(text);
    let pressedMs = Number.NEGATIVE_INFINITY;
    const isComplete = (): boolean => {
      if (pattern.test(terminal.screen)) return true;
      if (performance.now() - pressedMs > 4_000) {
        terminal.press("Tab");
        pressedMs = performance.now();
      }
      return false;
    };
    await until(isComplete, () => `${pattern} appears in\n${terminal.screen}`);
  };
  const enter = async (text: string, pattern: RegExp): Promise<void> => {
    await terminal.shows(/ready> *$/m);
    await complete(text, pattern);
  };
  const clear = async (): Promise<void> => {
    terminal.press("C-u");
    terminal.type("clear");
    terminal.press("Enter");
    await terminal.shows(/^\S*ready> *$/m);
  };
  try {
    await enter("kron expl", /ready> kron explain/);
    await clear();
    await enter("kron timer hist", /kron timer history$/m);
    await complete("nightly-r", /kron timer history nightly-report$/m);
    await complete("--lim", /nightly-report --limit$/m);
    await clear();
    await enter("kron timer list --state orp", /--state orphaned/);
    await clear();
    await enter("kron timer status reports:d", /reports:daily/);
    terminal.press("Enter");
    await terminal.shows(/timer: +reports:daily/);
    await clear();
    await enter("kron timer status it", /HOME/);
    terminal.press("Enter");
    await terminal.shows(/timer: +it's \$HOME "x" `y`/);
    await clear();
    await enter("kron timer status 'a", /'a b/);
    terminal.press("Enter");
    await terminal.shows(/timer: +a b/);
  } finally {
    terminal.close();
  }
}

shellTest(
  "bash",
  "completes in a terminal",
  () =>
    typeInto(
      "bash",
      ["--noprofile", "--rcfile", join(home, ".kronrc"), "-i"],
      `PS1='ready> '\nsource "$HOME/kron.bash"\n`,
    ),
  hasTmux(),
);

shellTest(
  "zsh",
  "completes in a terminal",
  () =>
    typeInto(
      "zsh",
      ["-d", "-i"],
      `PS1='ready> '\nsetopt interactive_comments\nautoload -U compinit; compinit -D\nsource "$HOME/kron.zsh"\n`,
    ),
  hasTmux(),
);

shellTest(
  "fish",
  "completes in a terminal",
  () =>
    typeInto(
      "fish",
      [
        "--no-config",
        "--private",
        "-i",
        "-C",
        `function fish_prompt; echo -n 'ready> '; end; function fish_greeting; end; source $HOME/kron.fish`,
      ],
      "",
    ),
  hasTmux(),
);

test("never prints errors or modifies the data directory, even for invalid input", () => {
  const before = fingerprint(dataDir);
  const completions = (...args: string[]): string[] => {
    const { exitCode, stdout, stderr } = kron(["__complete", "fish", "--", "kron", ...args]);
    assert.equal([exitCode, stderr], [0, ""], args.join(" "));
    return stdout.split("\n").filter((line) => line !== "");
  };
  const dataDirArgs = ["--data-dir", dataDir];
  assert.equal(completions("timer", "status", ...dataDirArgs, "nightly-"), ["timers", "nightly-report\tscheduled"]);
  assert.equal(completions("job", "list", ...dataDirArgs, "--timer", "-"), ["timers", "-dash\tscheduled"]);
  assert.equal(completions("timer", "logs", "nightly", ...dataDirArgs, "--run", ""), ["logs"]);
  assert.equal(completions("timer", "frobnicate", ...dataDirArgs, ""), ["anything"]);
  assert.equal(completions("timer", "status", "--data-dir", join(home, "nowhere"), ""), ["timers"]);
  assert.equal(completions("timer", "status", `--data-dir=${programPath}`, ""), ["timers"]);
  assert.equal(completions("timer", "add", "x", "--every", "1h", "--", "ba"), ["files"]);
  assert.not(existsSync(join(home, "nowhere")));
  assert.equal(fingerprint(dataDir), before);
});

test("completes timer IDs from a live runtime", async () => {
  const live = join(scratchDirectory(), "data");
  runtime = await startRuntime(live);
  const complete = (...args: string[]): string =>
    kron(["__complete", "fish", "--", "kron", "--data-dir", live, ...args]).stdout;
  // A lookup gives up after two seconds, which a busy machine can exceed.
  await until(() => complete("timer", "status", "fl") === "timers\nflaky\tscheduled\n", "the timer ID is completed");
});

test.run();
