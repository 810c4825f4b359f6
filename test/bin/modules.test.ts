/**
 * What each command loads as soon as it is asked for, beside what `kron --help` does. What only some of its ways need (files
 * to be read, a runtime to be asked) is loaded on these ways, so that none pays for another.
 */

import { readdirSync, readFileSync, statSync } from "node:fs";
import { build } from "esbuild";
import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";

const test = suite("modules of commands");

/** Modules of `src/`, and packages, that serve one purpose. All may load `core/`, which is small and pure. */
const purposes = {
  /** To find out whether a runtime has the directory, and listens. */
  ask: ["ipc/endpoint", "journal/files", "journal/lock", "journal/node-disk", "system/system", "system/waiting"],
  /** To show times in a zone. */
  zone: ["system/zone-source"],
  /** To read what a runtime answers. */
  views: ["api/wire-views", "api/selection-words"],
  /** To wait for the end of a run. */
  waiting: ["system/waiting"],
  /** To say who starts a run. */
  user: ["system/process-name"],
  /** To fill a page of a search. */
  search: ["api/search-query", "api/params"],
  /** To measure the memory of a process. */
  memory: ["supervisor/memory-guard"],
  /** To keep a link such as `current` in a path. */
  links: ["supervisor/linked-directory"],
  /** To read schedules. */
  schedules: ["engine/recurrences", "engine/registration", "cron-parser"],
  jobs: ["engine/jobs", "engine/commands", "engine/find-timer"],
  cron: ["cron-parser"],
  disk: ["journal/node-disk"],
  config: [
    "config/read-config",
    "config/config-*",
    ...["config/schedule-call", "runners/retry-when"],
    ...["config/kron-options", "config/store-options"],
    ...["system/logger", "system/log-text", "system/no-request", "system/own-file", "system/system"],
    "engine/recurrences",
    "cron-parser",
  ],
  sync: ["config/sync", "config/config-timers", "config/schedule-call", "runners/retry-when"],
  outputOfRuns: ["logs/*"],
  journal: ["journal/*", "msgpackr/*"],
  agents: ["@modelcontextprotocol/*"],
  screen: ["tui/*", "blessed"],
  /** To read the files of a server, and their permissions. */
  auditLog: ["server/audit/*", "journal/files"],
  tokens: ["server/auth/*", "journal/files", "journal/directory", "journal/lock", "system/system"],
} as const;

type Purpose = keyof typeof purposes;

/** Commands that always read or change a whole directory, or are a runtime. */
const heavy: ReadonlySet<string> = new Set([
  ...["backup", "restore", "export", "import", "doctor", "journal"],
  ...["runtime-start", "server-start", "supervise", "store", "store-place", "ui", "notify-test"],
]);

/** What the others load; one that is not here may load as much as takes no time worth speaking of. */
const expected: Readonly<Record<string, readonly Purpose[]>> = {
  "import-crontab": ["config", "ask", "zone", "views", "schedules", "disk", "sync"],
  complete: ["ask"],
  explain: ["zone", "cron"],
  events: ["ask", "zone", "waiting", "disk"],
  "config-print": ["config", "zone"],
  "install-service": ["ask", "links", "config", "zone", "disk", "sync"],
  sync: ["config", "zone", "ask", "views", "disk", "sync"],
  timers: ["ask", "zone", "views"],
  changes: ["ask", "zone", "views", "waiting", "user"],
  "timer-add": ["ask", "zone", "schedules"],
  enqueue: ["ask", "zone", "views", "waiting", "user", "schedules", "jobs"],
  "run-logs": ["ask", "zone", "views", "disk", "outputOfRuns", "waiting", "search"],
  search: ["ask", "zone", "views", "search"],
  processes: ["ask", "zone", "waiting", "memory"],
  audit: ["zone", "auditLog", "disk", "outputOfRuns", "ask"],
  token: ["tokens", "ask", "disk", "zone", "waiting"],
  mcp: ["ask", "views", "outputOfRuns", "agents", "user"],
  tui: ["ask", "zone", "views", "outputOfRuns", "screen", "memory", "user", "search"],
};

/** Source that a command may load which is neither listed nor heavy. */
const kilobytesMax = 250;

interface Import {
  readonly path: string;
  readonly kind: string;
  readonly external?: boolean;
}

const { metafile } = await build({
  entryPoints: [repositoryPath("dist/bin/kron.js")],
  absWorkingDir: repositoryPath("dist"),
  outdir: "unwritten",
  bundle: true,
  splitting: true,
  format: "esm",
  platform: "node",
  packages: "external",
  metafile: true,
  write: false,
  logLevel: "silent",
});

function importsOf(path: string): readonly Import[] {
  return metafile.inputs[path]?.imports ?? [];
}

/** All that comes with a module at once, itself included: paths, and the names of packages. */
function loadedWith(path: string, found = new Set<string>()): Set<string> {
  if (found.has(path)) return found;
  found.add(path);
  for (const { path: next, kind, external } of importsOf(path)) {
    if (kind !== "import-statement" || next.startsWith("node:")) continue;
    if (external === true) found.add(next);
    else loadedWith(next, found);
  }
  return found;
}

/** Source that comes with a command, in thousands of bytes. */
function kilobytesOf(name: string): number {
  let bytes = 0;
  for (const path of loadedWith(`bin/commands/${name}.js`)) {
    if (!program.has(path)) bytes += metafile.inputs[path]?.bytes ?? 0;
  }
  return bytes / 1_000;
}

function fits(module: string, pattern: string): boolean {
  return pattern.endsWith("*") ? module.startsWith(pattern.slice(0, -1)) : module === pattern;
}

const program = loadedWith("bin/kron.js");
const commands = [...program]
  .flatMap(importsOf)
  .filter(({ kind }) => kind === "dynamic-import")
  .map(({ path }) => path);

test("kron --help loads only the descriptions of commands", () => {
  const devices = [...program].filter((path) => /^src\/(?!core\/)/.test(path));
  assert.equal(devices.sort(), [
    "src/api/operations.js",
    "src/api/schema.js",
    "src/engine/event-types.js",
    "src/journal/files.js",
    "src/journal/ownership.js",
    "src/server/auth/identity.js",
    "src/supervisor/child.js",
    "src/system/standard-streams.js",
    "src/system/version.js",
  ]);
  assert.equal(
    [...program].filter((path) => !path.endsWith(".js")),
    ["commander"],
  );
  assert.ok(![...program].some((path) => path.startsWith("bin/commands/")));
});

test("each command loads only the modules in this list", () => {
  const names = [...new Set(commands)].map((path) => path.replace(/^bin\/commands\/(.*)\.js$/, "$1"));
  assert.equal(
    Object.keys(expected).filter((name) => !names.includes(name)),
    [],
  );
  const unlisted = names.filter((name) => !(name in expected) && !heavy.has(name));
  assert.equal(
    unlisted.filter((name) => kilobytesOf(name) > kilobytesMax),
    [],
    "a command loads more than it needs before it has looked what there is to do",
  );
  for (const [name, serves] of Object.entries(expected)) {
    const own = [...loadedWith(`bin/commands/${name}.js`)]
      .filter((path) => !program.has(path) && !/^(bin|src\/core)\//.test(path))
      .map((path) => path.replace(/^src\/(.*)\.js$/, "$1"));
    const patterns = serves.flatMap((purpose): readonly string[] => purposes[purpose]);
    assert.equal(
      own.filter((module) => !patterns.some((pattern) => fits(module, pattern))),
      [],
      `${name} loads too much`,
    );
    const idle = serves.filter(
      (purpose) => !purposes[purpose].some((pattern) => own.some((module) => fits(module, pattern))),
    );
    assert.equal(idle, [], `${name} does not need that`);
  }
});

test("the built command is executable, as a project that links to the folder needs after each build", () => {
  assert.is(statSync(repositoryPath("dist/lib/kron.js")).mode & 0o111, 0o111);
});

test("the files that each start loads are ASCII, so Node keeps one byte for each character", () => {
  const names = readdirSync(repositoryPath("dist/lib")).filter((name) => /^(shared|library|program)-/.test(name));
  const isWide = (name: string): boolean => readFileSync(repositoryPath(`dist/lib/${name}`)).some((byte) => byte > 127);
  assert.is(names.length, 3);
  assert.equal(names.filter(isWide), []);
});

test("a package for one purpose is imported only by the built file for that purpose", () => {
  const names = readdirSync(repositoryPath("dist/lib")).filter((name) => name.endsWith(".js"));
  const importersOf = (file: string): string[] =>
    names
      .filter((name) => readFileSync(repositoryPath(`dist/lib/${name}`), "utf8").includes(`'./${file}.js'`))
      .map((name) => name.replace(/-.{8}\.js$/, ""));
  assert.equal(importersOf("modelcontextprotocol-server"), ["mcp"]);
  assert.equal(importersOf("chokidar"), ["path-watch"]);
});

test.run();
