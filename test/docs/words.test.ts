/** One word for one thing: names and phrases that Kron no longer uses, and words that need the glossary. */

import * as assert from "uvu/assert";
import { allCommands, parsedCommand } from "../bin/command-tree.ts";
import { suite } from "../support/suite.ts";
import { repositoryFiles } from "../tooling/source-files.ts";

const test = suite("words");

/** What to write in place of each. */
const retired: readonly (readonly [old: RegExp, now: string])[] = [
  [/(kron |`)job (add|list|status|history|next|pause|resume|trigger|retry|cancel)\b/, "kron timer …"],
  [/(kron |`)(job|timer) logs\b/, "kron run logs"],
  [/kron log\b|`log (verify|dump|compact|repair)\b/, "kron journal …"],
  [/\bkron tui\b/, "kron top"],
  [/\btimer rm\b/, "kron timer cancel"],
  [/RETRYING\W+FAILED|Failed last|((run|job)s? (that )?|What )(has |have )?failed for good/, "dead"],
  [/\blog\.compact\b/, "journal.compact"],
  [/"run\.log"|`run[._]log`|option `logs`/, "run.output, or the option `output`"],
  [/HELD BACK|heldBackBy|is held back|waits its turn/, "delayed, or waiting"],
  [/pause (that )?holds (the|these)\b.* timers?\b/, "covers: only a lock is held"],
  [/retried as lost/, "run again after the next start"],
  [/\brunning jobs\b/, "runs: a job is one piece of work for a task"],
];

/** Idioms that a reader with little English gets wrong. */
const idioms = [
  /\bholds? (back|up)\b/,
  /\bhowever (late|long)\b/,
  /\bmakes? up for\b/,
  /\bleaves that to\b/,
  /\ball the same\b/,
];

const files = repositoryFiles();
/** The changelog and the page about Kron for Python have to name the old words. */
const pages = files.filter(({ path }) => /^(README|docs\/(?!migrate\/kron-python).*)\.md$/.test(path));

function linesOf(texts: readonly { readonly path: string; readonly text: string }[]): [place: string, line: string][] {
  return texts.flatMap(({ path, text }) =>
    text.split("\n").map((line, at): [string, string] => [`${path}:${at + 1}`, line]),
  );
}

test("no help, message, page or example has a retired word", () => {
  const helps = [...allCommands()].map(([path, command]) => ({ path, text: command.helpInformation() }));
  const code = files.filter(({ path }) => /^(src|bin|browser|examples)\//.test(path));
  const lines = linesOf([...helps, ...code, ...pages]).filter(([, line]) => !line.includes("Kron for Python"));
  const found = lines.flatMap(([place, line]) =>
    retired.filter(([old]) => old.test(line)).map(([, now]) => `${place}: write ${now}`),
  );
  assert.equal(found, []);
});

test("no page and no screen has an idiom", () => {
  const screens = files.filter(({ path }) => /^(browser|src\/tui)\//.test(path));
  // The table of the guarantees has names of tests.
  const lines = linesOf([...pages, ...screens]).filter(([, line]) => !/^\| \d+\.\d+ /.test(line));
  assert.equal(
    lines.filter(([, line]) => idioms.some((idiom) => idiom.test(line))),
    [],
  );
});

test("README and guides link to the glossary if their text has one of its hard words", () => {
  const unlinked = pages
    .filter(({ path }) => path === "README.md" || path.startsWith("docs/guide/"))
    .flatMap(({ path, text }) => {
      const prose = text.replaceAll(/^```[\s\S]*?^```|^[|#].*|`[^`]*`/gm, "");
      const used = new Set(prose.match(/\b(dead|drain|grace|jitter|lease|misfire|orphaned)\b/g));
      return [...used]
        .filter((word) => !new RegExp(`\\[\`?${word}\`?\\]\\([^)]*glossary`).test(text))
        .map((word) => `${path}: ${word}`);
    });
  assert.equal(unlinked, []);
});

test("the commands of Kron for Python, and other hidden names, still work", () => {
  const lines = ["job list", "job status a", "job history a", "log compact", "timer rm a", "tui"];
  assert.equal(
    lines.map((line) => parsedCommand(line.split(" "))),
    ["timer list", "timer status", "timer history", "journal compact", "timer cancel", "top"].map(
      (name) => `kron ${name}`,
    ),
  );
});

test.run();
