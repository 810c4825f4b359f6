/**
 * The rules of CONTRIBUTING.md that the linter cannot express, checked over the sources. What Biome can say
 * (layers, lengths, `any`, clocks, cycles …) stands in `biome.json` and is proven in `tooling/lint.integration.test.ts`.
 */

import { existsSync, readFileSync } from "node:fs";
import { dirname, posix } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "./support/suite.ts";
import { importedModules, repositoryFiles, repositoryPath, type SourceFile } from "./tooling/source-files.ts";

const test = suite("tidy");

const files = repositoryFiles();
const paths = new Set(files.map(({ path }) => path));
const shipped = files.filter(({ path }) => /^(src|bin)\/.*\.ts$/.test(path));
const typescript = files.filter(({ path }) => path.endsWith(".ts"));
const manifest = JSON.parse(readFileSync(repositoryPath("package.json"), "utf8")) as {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
};

/** The files, or folders ending in `/`, that may import a package; those not named here may be used in one file. */
const packageHomes: Readonly<Record<string, readonly string[]>> = {
  blessed: ["src/tui/blessed-screen.ts"],
  commander: ["bin/"],
  "cron-parser": ["src/core/time/load-cron-parser.cts"],
  fastify: ["src/server/http/"],
  lmdb: ["src/snapshot/backends/lmdb-database.ts"],
  msgpackr: ["src/journal/format/codec.ts"],
  piscina: ["src/runners/module/module-pool.ts"],
};

/** Ways to time and chance that are no globals, so that Biome cannot refuse them outside `src/system/system.ts`. */
const worldPatterns: readonly RegExp[] = [
  /\bprocess\.(hrtime|uptime)\b/,
  /\bMath\.random\b/,
  /\bglobalThis\.(Date|performance|setTimeout|setInterval|setImmediate)\b/,
  /\b(from|import|require)\s*\(?\s*["'](node:)?(timers(\/promises)?|perf_hooks)["']/,
];

/** Files that may use them all the same, each with its reason. Keep this short. */
const worldAllowed: ReadonlyMap<string, string> = new Map([
  ["src/system/system.ts", "it is the real clock and randomness"],
]);

/** Rules that the sources cannot switch off. A justified exception is in `biome.json`, where everyone sees it. */
const strictRules =
  /biome-ignore.*(noRestricted|noImportCycles|noExplicitAny|noEnum|noNonNull|noDefaultExport|noExcessive|noFloating)/;

test("the fields of a record are read by name, not by position", () => {
  const others = shipped.filter(({ path }) => path !== "src/core/model/record.ts");
  assert.equal(violations(others, linesWith(/\brecord\[[1-9]/)), []);
});

test("every export of src, bin and browser has a docstring", () => {
  const ofBrowser = files.filter(({ path }) => /^browser\/.*\.tsx?$/.test(path));
  assert.equal(violations([...shipped, ...ofBrowser], undocumentedExports), []);
});

test("an export without a docstring is found", () => {
  assert.equal(
    undocumentedExports("export const a = 1;\n/** B. */\nexport type B = 1;\n\nexport class C {}\n"),
    [1, 5],
  );
  assert.equal(undocumentedExports("/** F. */\nexport function f(): 1;\nexport function f(x?: 1): 1 {}\n"), []);
});

test("every ignored file name exists", () => {
  const vague = /(^|\/)(utils?|helpers?|common|misc|types|interfaces|shared)\.ts$/;
  const barrels = /^(?!src\/index\.ts$).*\/index\.ts$/;
  assert.equal(
    typescript.map(({ path }) => path).filter((path) => vague.test(path) || barrels.test(path)),
    [],
  );
});

test("only src/system/system.ts asks for time or chance", () => {
  const guarded = shipped.filter(({ path }) => path.startsWith("src/") && !worldAllowed.has(path));
  assert.equal(violations(guarded, linesWith(...worldPatterns)), []);
});

test("only the listed files use Node.js internals", () => {
  const internals = [/\._[a-z]/, /\bprocess\.(binding|_linkedBinding)\b/, /\bReflect\.get\(\w+, "_[a-z]/];
  const sources = files.filter(({ path }) => /^(src|bin)\/.*\.c?ts$/.test(path));
  const users = sources.filter((file) => violations([file], linesWith(...internals)).length > 0);
  assert.equal(users.map(({ path }) => path).sort(), [
    // Makes the CLI's own output non-blocking.
    "bin/format/terminal.ts",
    // These two share listening sockets across a reload.
    "src/supervisor/app-channel.ts",
    "src/supervisor/app-preload.cts",
    // The virtual clock has to tell whether a callback is waiting for real I/O. It only runs in tests.
    "src/testing.ts",
  ]);
});

test("strict rules are not switched off in the sources", () => {
  const others = typescript.filter(({ path }) => path !== "test/tidy.test.ts");
  assert.equal(violations(others, linesWith(strictRules, /biome-ignore-all/, /@ts-(ignore|nocheck)/)), []);
});

test("coverage is ignored only where the types rule a branch out", () => {
  assert.equal(violations(shipped, ignoredReachableLines), []);
});

test("folders import what CONTRIBUTING.md lists, and none imports another in a circle", () => {
  const allowed = foldersOf(files.find(({ path }) => path === "CONTRIBUTING.md")?.text ?? "");
  const names = [...allowed.keys()];
  assert.equal(names.toSorted(), [...new Set(shipped.flatMap(({ path }) => folderOf(path) ?? []))].sort());
  for (const [folder, others] of allowed) {
    const above = others.filter((other) => names.indexOf(other) >= names.indexOf(folder));
    assert.equal(above, [], `${folder} lists folders that do not stand above it in the table`);
  }
  assert.equal(strayImports(shipped, allowed), []);
});

test("an import that leads to the wrong folder is found", () => {
  const allowed = foldersOf("## Layers\n| `core` | - |\n| `ipc` | `core` |\n");
  const sample = (path: string, name: string): SourceFile => ({ path, text: `import type { X } from "${name}";` });
  const good = [sample("src/ipc/a.ts", "../core/time/x.ts"), sample("src/kron.ts", "./ipc/a.ts")];
  assert.equal(strayImports([...good, sample("src/ipc/a.ts", "../ports.ts")], allowed), []);
  assert.is(strayImports([sample("src/core/time/x.ts", "../../ipc/a.ts")], allowed).length, 1);
  assert.is(strayImports([sample("src/ipc/a.ts", "../kron.ts")], allowed).length, 1, "a package entry");
  assert.is(strayImports([sample("src/ipc/a.ts", "../../bin/kron.ts")], allowed).length, 1, "the program");
});

test("a package is imported where its home is, and is a dependency", () => {
  assert.equal(misplacedImports(shipped), []);
});

test("a misplaced package is found", () => {
  const sample = (path: string, name: string): SourceFile => ({ path, text: `import { x } from "${name}";` });
  assert.is(
    misplacedImports([sample("src/journal/format/codec.ts", "msgpackr"), sample("bin/kron.ts", "commander")]).length,
    0,
  );
  assert.is(misplacedImports([sample("src/runners/pool.ts", "msgpackr")]).length, 1);
  assert.is(misplacedImports([sample("src/core/x.ts", "croner/sub")]).length, 1, "a development dependency");
});

test("an import goes straight to its file", () => {
  const roundabout = (text: string): string[] =>
    importedModules(text).filter((name) => name.startsWith(".") && name !== plain(posix.normalize(name)));
  assert.equal(violations(shipped, roundabout), []);
});

test("only the test support talks to uvu itself", () => {
  const direct = typescript.filter(({ text }) => importedModules(text).includes("uvu"));
  assert.equal(
    direct.map(({ path }) => path),
    ["test/support/suite.ts"],
  );
});

test("src/ports.ts has only types", () => {
  const built = readFileSync(repositoryPath("dist/src/ports.js"), "utf8");
  assert.is(built.replace(/\/\*[\s\S]*?\*\/|\/\/.*/g, "").trim(), "export {};");
});

test("no file names a machine's paths or a registry", () => {
  // Put together from parts, so that this file does not hold the words itself.
  const words = [
    "(^|[^\\w.])/work" + "/",
    "/tmp" + "/kron",
    "//registry" + "\\.",
    "registry" + "\\.npm",
    "artifact" + "ory",
  ];
  const pattern = new RegExp(words.join("|"));
  assert.equal(violations(files, linesWith(pattern)), []);
});

test("the documents of the repository are there", () => {
  for (const name of ["README.md", "CONTRIBUTING.md", "SECURITY.md", "LICENSE", ".editorconfig"]) {
    assert.ok(paths.has(name), name);
  }
});

test("README shows how to run and how to test, each on one line", () => {
  const lines = new Set((files.find(({ path }) => path === "README.md")?.text ?? "").split("\n"));
  assert.ok(lines.has("npm ci && npm start"));
  assert.ok(lines.has("npm ci && npm test"));
});

test("documents in the package link to files in the package", () => {
  const manifest = JSON.parse(files.find(({ path }) => path === "package.json")?.text ?? "{}") as { files: string[] };
  const packed = ["README.md", "LICENSE", ...manifest.files];
  const isPacked = (path: string): boolean => packed.some((entry) => path === entry || path.startsWith(`${entry}/`));
  const documents = files.filter(({ path }) => path.endsWith(".md") && isPacked(path));
  const dead = documents.flatMap((document) => linksOf(document).filter(({ target }) => !isPacked(target)));
  assert.equal(dead, []);
});

test("relative links in documents lead to files", () => {
  const documents = files.filter(({ path }) => path.endsWith(".md"));
  const broken = documents.flatMap((document) => linksOf(document).filter(({ target }) => !isPathOfRepository(target)));
  assert.equal(broken, []);
});

test("links to a section of a document lead to its heading", () => {
  const documents = files.filter(({ path }) => path.endsWith(".md"));
  const headings = new Map(documents.map(({ path, text }) => [path, anchorsOf(text)]));
  const broken = documents.flatMap(({ path, text }) =>
    [...text.matchAll(/\]\((?!\w+:)([^)#\s]*)#([^)\s]+)\)/g)]
      .filter(
        ([, link, anchor = ""]) => headings.get(link ? posix.join(dirname(path), link) : path)?.has(anchor) === false,
      )
      .map(([link]) => `${path}: ${link}`),
  );
  assert.equal(broken, []);
  assert.equal([...anchorsOf("# A b\n## What `c()` does …\n")], ["a-b", "what-c-does-"]);
});

test.run();

/** The names by which GitHub links to the headings of a document. */
function anchorsOf(text: string): ReadonlySet<string> {
  const headings = text.matchAll(/^#+ (.*)$/gm);
  return new Set(
    [...headings].map(([, heading = ""]) =>
      heading
        .toLowerCase()
        .replaceAll(/[^\p{L}\p{N}_ -]/gu, "")
        .replaceAll(" ", "-"),
    ),
  );
}

/** The relative links of a document, as paths of the repository. */
function linksOf({ path, text }: SourceFile): { readonly path: string; readonly target: string }[] {
  return [...text.matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g)].map(([, link = ""]) => ({
    path,
    target: posix.join(dirname(path), link),
  }));
}

/** What `find` finds in each file, as `path:finding`. */
function violations(within: readonly SourceFile[], find: (text: string) => readonly (number | string)[]): string[] {
  return within.flatMap(({ path, text }) => find(text).map((finding) => `${path}:${finding}`));
}

function linesWith(...patterns: readonly RegExp[]): (text: string) => number[] {
  return (text) =>
    text.split("\n").flatMap((line, index) => (patterns.some((pattern) => pattern.test(line)) ? [index + 1] : []));
}

function undocumentedExports(text: string): number[] {
  const lines = text.split("\n");
  const isExport = (index: number): boolean =>
    /^export (?:(?:async|abstract|declare) )*(?:function\*?|class|const|let|interface|type) \w/.test(
      lines[index] ?? "",
    );
  const isDocumented = (index: number): boolean => {
    const above = lines[index - 1]?.trimEnd() ?? "";
    // One docstring may speak for a pair of one-line exports, such as a minimum and a maximum, or for overloads.
    return above.endsWith("*/") || (isExport(index - 1) && above.endsWith(";") && isDocumented(index - 1));
  };
  return lines.flatMap((_, index) => (isExport(index) && !isDocumented(index) ? [index + 1] : []));
}

function ignoredReachableLines(text: string): number[] {
  const lines = text.split("\n");
  return lines.flatMap((line, index) =>
    line.includes("c8 ignore") && !lines.slice(index, index + 3).some((next) => next.includes("unreachable("))
      ? [index + 1]
      : [],
  );
}

/** The folder of a file in `src`; undefined for package entries and the program, which import any folder. */
function folderOf(path: string): string | undefined {
  return /^src\/([^/]+)\//.exec(path)?.[1];
}

/** The table of folders below "Layers" in CONTRIBUTING.md: what each may import, in the order of the table. */
function foldersOf(text: string): ReadonlyMap<string, readonly string[]> {
  const section = /^## Layers\n(?:(?!## ).*\n)*/m.exec(text)?.[0] ?? "";
  const rows = [...section.matchAll(/^\| `([a-z]+)` +\| (.*) \|$/gm)];
  return new Map(
    rows.map(([, folder = "", others = ""]) => [folder, [...others.matchAll(/`([a-z]+)`/g)].map((m) => m[1] ?? "")]),
  );
}

/** Imports from one folder into another that its row does not list. All folders may import `src/ports.ts`. */
function strayImports(within: readonly SourceFile[], allowed: ReadonlyMap<string, readonly string[]>): string[] {
  return within.flatMap(({ path, text }) => {
    const folder = folderOf(path);
    if (folder === undefined) return [];
    return importedModules(text)
      .filter((name) => name.startsWith("."))
      .map((name) => posix.join(dirname(path), name))
      .filter((target) => !/^src\/(ports\.ts|primitives\/|text\/)/.test(target) && folderOf(target) !== folder)
      .filter((target) => !allowed.get(folder)?.includes(folderOf(target) ?? ""))
      .map((target) => `${path}: ${target}`);
  });
}

function misplacedImports(within: readonly SourceFile[]): string[] {
  const users = new Map<string, string[]>();
  for (const { path, text } of within) {
    for (const name of importedModules(text)) {
      // Of OpenTelemetry only types are used, which the build removes.
      if (
        /^(\.|node:)/.test(name) ||
        /^import type .* from "@opentelemetry\/api";$/m.exec(text)?.[0].includes(`"${name}"`)
      )
        continue;
      const packageName = name.split("/", name.startsWith("@") ? 2 : 1).join("/");
      users.set(packageName, [...(users.get(packageName) ?? []), path]);
    }
  }
  return [...users].flatMap(([name, importers]) => {
    const homes = packageHomes[name];
    const declared = { ...manifest.dependencies, ...manifest.optionalDependencies, ...manifest.peerDependencies };
    if (!(name in declared)) return importers.map((path) => `${path}: ${name} is not a dependency`);
    if (homes === undefined) return new Set(importers).size > 1 ? [`${name} in ${importers.join(", ")}`] : [];
    return importers
      .filter((path) => !homes.some((home) => path === home || (home.endsWith("/") && path.startsWith(home))))
      .map((path) => `${path}: ${name} belongs in ${homes.join(" or ")}`);
  });
}

function plain(path: string): string {
  return path.startsWith(".") ? path : `./${path}`;
}

function isPathOfRepository(target: string): boolean {
  const folder = target.endsWith("/") ? target : `${target}/`;
  // `paths` has only text files.
  if (target.endsWith(".png")) return existsSync(repositoryPath(target));
  return paths.has(target) || [...paths].some((path) => path.startsWith(folder));
}
