/**
 * Enforces the CONTRIBUTING.md rules that the linter can't express. The rest (layers, `any`, clocks, cycles, and so on)
 * are configured in `biome.json` and tested in `tooling/lint.integration.test.ts`.
 */

import { existsSync, readFileSync } from "node:fs";
import { dirname, posix } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../scripts/harness/repository-path.ts";
import { suite } from "./support/suite.ts";
import { importedModules, repositoryFiles, type SourceFile } from "./tooling/source-files.ts";

const test = suite("repository conventions");

const files = repositoryFiles();
const paths = new Set(files.map(({ path }) => path));
const shipped = files.filter(({ path }) => /^(src|bin)\/.*\.ts$/.test(path));
const layered = [...shipped, ...files.filter(({ path }) => /^browser\/.*\.tsx?$/.test(path))];
const contributing = files.find(({ path }) => path === "CONTRIBUTING.md")?.text ?? "";
const typescript = files.filter(({ path }) => path.endsWith(".ts"));
const manifest = JSON.parse(readFileSync(repositoryPath("package.json"), "utf8")) as {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
};

/**
 * The files, or directories ending in `/`, that may import each package. An unlisted package may be imported by only
 * one file.
 */
const allowedImporters: Readonly<Record<string, readonly string[]>> = {
  "@nestjs/common": ["src/nestjs.ts", "src/nestjs/"],
  "@nestjs/core": ["src/nestjs.ts", "src/nestjs/"],
  blessed: ["src/tui/blessed-screen.ts"],
  commander: ["bin/"],
  "cron-parser": ["src/core/time/load-cron-packages.cts"],
  fastify: ["src/server/http/"],
  lmdb: ["src/snapshot/backends/lmdb-database.ts"],
  msgpackr: ["src/core/values/msgpack.ts", "src/core/values/msgpackr.d.ts"],
  piscina: ["src/runners/module/module-pool.ts"],
};

/** Sources of time and randomness that aren't plain globals, so Biome can't ban them outside `src/system/system.ts`. */
const nondeterminismPatterns: readonly RegExp[] = [
  /\bprocess\.(hrtime|uptime)\b/,
  /\bMath\.random\b/,
  /\bglobalThis\.(Date|performance|setTimeout|setInterval|setImmediate)\b/,
  /\b(from|import|require)\s*\(?\s*["'](node:)?(timers(\/promises)?|perf_hooks)["']/,
];

/** Files that may use them anyway, with the reason. Keep this short. */
const nondeterminismAllowed: ReadonlyMap<string, string> = new Map([
  ["src/system/system.ts", "it implements the real clock and randomness"],
]);

/** Rules that can't be suppressed inline. Justified exceptions go in `biome.json`, where everyone can see them. */
const strictRules =
  /biome-ignore.*(noRestricted|noImportCycles|noExplicitAny|noEnum|noNonNull|noDefaultExport|noExcessive|noFloating)/;

test("record fields are accessed by name, not by position", () => {
  const others = shipped.filter(({ path }) => path !== "src/core/model/record.ts");
  assert.equal(violations(others, linesWith(/\brecord\[[1-9]/)), []);
});

test("there are no vague file names or barrel files", () => {
  const vague = /(^|\/)(utils?|helpers?|common|misc|types|interfaces|shared)\.ts$/;
  const barrels = /^(?!src\/index\.ts$).*\/index\.ts$/;
  assert.equal(
    typescript.map(({ path }) => path).filter((path) => vague.test(path) || barrels.test(path)),
    [],
  );
});

test("only src/system/system.ts reads the clock or uses Math.random", () => {
  const guarded = shipped.filter(({ path }) => path.startsWith("src/") && !nondeterminismAllowed.has(path));
  assert.equal(violations(guarded, linesWith(...nondeterminismPatterns)), []);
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
    // Bun has no public clock that its threads share.
    "src/system/system.ts",
    // The virtual clock has to tell whether a callback is waiting for real I/O. It only runs in tests.
    "src/testing/real-work-tracker.ts",
  ]);
});

test("strict lint rules aren't suppressed inline", () => {
  const others = typescript.filter(({ path }) => path !== "test/tidy.test.ts");
  assert.equal(violations(others, linesWith(strictRules, /biome-ignore-all/, /@ts-(ignore|nocheck)/)), []);
});

test("coverage is ignored only for unreachable branches", () => {
  assert.equal(violations(shipped, ignoredReachableLines), []);
});

test("imports follow the layers in CONTRIBUTING.md, with no cycles", () => {
  const allowed = parseLayers(contributing);
  const names = [...allowed.keys()];
  assert.equal(names.toSorted(), [...new Set(layered.flatMap(({ path }) => layerOf(path) ?? []))].sort());
  for (const [directory, others] of allowed) {
    const above = others.filter((other) => names.indexOf(other) >= names.indexOf(directory));
    assert.equal(above, [], `${directory} depends on directories that aren't above it in the table`);
  }
  assert.equal(strayImports(layered, allowed), []);
});

test("imports within src/api go one way", () => {
  const list = /^Within `src\/api`.*?:([^.]+)\./m.exec(contributing)?.[1] ?? "";
  const order = [...list.matchAll(/`([a-z]+)`/g)].map(([, name = ""]) => name);
  const api = shipped.filter(({ path }) => path.startsWith("src/api/"));
  assert.equal(order.toSorted(), [...new Set(api.flatMap(({ path }) => apiDirectoryOf(path) ?? []))].sort());
  assert.equal(upwardApiImports(api, order), []);

  const sample = (name: string): SourceFile => ({ path: "src/api/shared/a.ts", text: `import("${name}");` });
  assert.is(upwardApiImports([sample("../jobs/a.ts"), sample("../handlers.ts")], order).length, 2);
});

test("the layer check catches forbidden imports", () => {
  const allowed = parseLayers("## Layers\n| `core` | - |\n| `ipc` | `core` |\n");
  const sample = (path: string, name: string): SourceFile => ({ path, text: `import type { X } from "${name}";` });
  const good = [sample("src/ipc/a.ts", "../core/time/x.ts"), sample("src/kron.ts", "./ipc/a.ts")];
  assert.equal(strayImports([...good, sample("src/ipc/a.ts", "../ports.ts")], allowed), []);
  assert.is(strayImports([sample("src/core/time/x.ts", "../../ipc/a.ts")], allowed).length, 1);
  assert.is(strayImports([sample("src/ipc/a.ts", "../kron.ts")], allowed).length, 1, "a package entry point");
  assert.is(strayImports([sample("src/ipc/a.ts", "../../bin/kron.ts")], allowed).length, 1, "the CLI");
});

test("each package is a declared dependency and is imported only where allowed", () => {
  assert.equal(misplacedImports(shipped), []);
});

test("the package check catches misplaced imports", () => {
  const sample = (path: string, name: string): SourceFile => ({ path, text: `import { x } from "${name}";` });
  assert.is(
    misplacedImports([sample("src/core/values/msgpack.ts", "msgpackr"), sample("bin/kron.ts", "commander")]).length,
    0,
  );
  assert.is(misplacedImports([sample("src/runners/pool.ts", "msgpackr")]).length, 1);
  assert.is(misplacedImports([sample("src/core/x.ts", "croner/sub")]).length, 1, "a dev dependency");
});

test("relative import paths are normalized", () => {
  const unnormalizedImports = (text: string): string[] =>
    importedModules(text).filter((name) => name.startsWith(".") && name !== withDotPrefix(posix.normalize(name)));
  assert.equal(violations(shipped, unnormalizedImports), []);
});

test("only test/support/suite.ts imports uvu directly", () => {
  const direct = typescript.filter(({ text }) => importedModules(text).includes("uvu"));
  assert.equal(
    direct.map(({ path }) => path),
    ["test/support/suite.ts"],
  );
});

test("every property is awaited, since a test would otherwise pass before it had run", () => {
  assert.equal(violations(typescript, linesWith(/(?<!await |return )\bfc\.(assert|check)\(/)), []);
});

test("src/ports.ts contains only types", () => {
  const built = readFileSync(repositoryPath("dist/src/ports.js"), "utf8");
  assert.is(built.replace(/\/\*[\s\S]*?\*\/|\/\/.*/g, "").trim(), "export {};");
});

test("no file mentions machine-specific paths or a registry", () => {
  // Concatenated so that this file doesn't match its own patterns.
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

test("the standard repository files exist", () => {
  for (const name of ["README.md", "CONTRIBUTING.md", "SECURITY.md", "LICENSE", ".editorconfig"]) {
    assert.ok(paths.has(name), name);
  }
});

test("the README has one-line commands to run and test", () => {
  const lines = new Set((files.find(({ path }) => path === "README.md")?.text ?? "").split("\n"));
  assert.ok(lines.has("npm ci && npm start"));
  assert.ok(lines.has("npm ci && npm test"));
});

test("relative links in docs resolve", () => {
  const documents = files.filter(({ path }) => path.endsWith(".md"));
  const broken = documents.flatMap((document) => linksOf(document).filter(({ target }) => !existsInRepository(target)));
  assert.equal(broken, []);
});

test("anchor links in docs resolve to headings", () => {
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

/** Returns the anchors that GitHub generates for a document's headings. */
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

/** Returns a document's relative links, resolved against the repository root. */
function linksOf({ path, text }: SourceFile): { readonly path: string; readonly target: string }[] {
  return [...text.matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g)].map(([, link = ""]) => ({
    path,
    target: posix.join(dirname(path), link),
  }));
}

/** Applies `find` to each file and formats the results as `path:finding`. */
function violations(
  sourceFiles: readonly SourceFile[],
  find: (text: string) => readonly (number | string)[],
): string[] {
  return sourceFiles.flatMap(({ path, text }) => find(text).map((finding) => `${path}:${finding}`));
}

function linesWith(...patterns: readonly RegExp[]): (text: string) => number[] {
  return (text) =>
    text.split("\n").flatMap((line, index) => (patterns.some((pattern) => pattern.test(line)) ? [index + 1] : []));
}

function ignoredReachableLines(text: string): number[] {
  const lines = text.split("\n");
  return lines.flatMap((line, index) =>
    line.includes("c8 ignore") && !lines.slice(index, index + 3).some((next) => next.includes("unreachable("))
      ? [index + 1]
      : [],
  );
}

/** Returns a file's row in the table, or undefined for entry points and the CLI, which may import anything. */
function layerOf(path: string): string | undefined {
  return path.startsWith("browser/") ? "browser" : /^src\/([^/]+)\//.exec(path)?.[1];
}

function apiDirectoryOf(path: string): string | undefined {
  return /^src\/api\/([^/]+)\//.exec(path)?.[1];
}

/** Finds the imports in `src/api` of a directory that comes later in `order`, or of the top level. */
function upwardApiImports(sourceFiles: readonly SourceFile[], order: readonly string[]): string[] {
  const rankOf = (path: string): number => [...order, undefined].indexOf(apiDirectoryOf(path));
  return sourceFiles.flatMap(({ path, text }) =>
    importedModules(text)
      .filter((name) => name.startsWith("."))
      .map((name) => posix.join(dirname(path), name))
      .filter((target) => layerOf(target) === "api" && rankOf(target) > rankOf(path))
      .map((target) => `${path}: ${target}`),
  );
}

/** Parses the "Layers" table in CONTRIBUTING.md into each directory's allowed imports, in table order. */
function parseLayers(text: string): ReadonlyMap<string, readonly string[]> {
  const section = /^## Layers\n(?:(?!## ).*\n)*/m.exec(text)?.[0] ?? "";
  const rows = [...section.matchAll(/^\| `([a-z]+)` +\| (.*) \|$/gm)];
  return new Map(
    rows.map(([, directory = "", others = ""]) => [
      directory,
      [...others.matchAll(/`([a-z]+)`/g)].map((m) => m[1] ?? ""),
    ]),
  );
}

/** Finds imports that the layers table doesn't allow. `src/ports.ts`, `primitives`, and `text` are always allowed. */
function strayImports(sourceFiles: readonly SourceFile[], allowed: ReadonlyMap<string, readonly string[]>): string[] {
  return sourceFiles.flatMap(({ path, text }) => {
    const directory = layerOf(path);
    if (directory === undefined) return [];
    return importedModules(text)
      .filter((name) => name.startsWith("."))
      .map((name) => posix.join(dirname(path), name))
      .filter((target) => !/^src\/(ports\.ts|primitives\/|text\/)/.test(target) && layerOf(target) !== directory)
      .filter((target) => !allowed.get(directory)?.includes(layerOf(target) ?? ""))
      .map((target) => `${path}: ${target}`);
  });
}

function misplacedImports(sourceFiles: readonly SourceFile[]): string[] {
  const users = new Map<string, string[]>();
  for (const { path, text } of sourceFiles) {
    for (const name of importedModules(text)) {
      // OpenTelemetry is only imported for its types, which the build erases.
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
    const allowedPaths = allowedImporters[name];
    const declared = { ...manifest.dependencies, ...manifest.optionalDependencies, ...manifest.peerDependencies };
    if (!(name in declared)) return importers.map((path) => `${path}: ${name} is not a dependency`);
    if (allowedPaths === undefined) return new Set(importers).size > 1 ? [`${name} in ${importers.join(", ")}`] : [];
    return importers
      .filter(
        (path) =>
          !allowedPaths.some(
            (allowedPath) => path === allowedPath || (allowedPath.endsWith("/") && path.startsWith(allowedPath)),
          ),
      )
      .map((path) => `${path}: ${name} belongs in ${allowedPaths.join(" or ")}`);
  });
}

function withDotPrefix(path: string): string {
  return path.startsWith(".") ? path : `./${path}`;
}

function existsInRepository(target: string): boolean {
  const directory = target.endsWith("/") ? target : `${target}/`;
  // `paths` only includes text files.
  if (target.endsWith(".png")) return existsSync(repositoryPath(target));
  return paths.has(target) || [...paths].some((path) => path.startsWith(directory));
}
