// Joins what was built into few files, which are all that ships: Node takes about half a millisecond for each module it
// loads, and a start needs two hundred of ours.
//
//     dist/src, dist/bin     a file for each source, with its declarations: what tests run
//     dist/lib               index.js, client.js, testing.js and kron.js; files in which threads and processes begin; and the
//                            pieces that these share or load later
//     dist/types             declarations
//
// Of other packages the web framework, the validator, chokidar, cron-parser, msgpackr and the server of MCP are joined, each into a file
// without the parts that Kron does not use. licences.txt has the terms of all that is in these files.

import { chmodSync, copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { build, transform } from "esbuild";
import { rollup } from "rollup";
import { parseAst } from "rollup/parseAst";
import { dts } from "rollup-plugin-dts";
import { joinedPackages, withoutRequire } from "./joined-packages.mjs";

const dist = fileURLToPath(new URL("../dist", import.meta.url));
const folder = `${dist}${sep}lib`;
const at = (path) => resolve(dist, path);

const entries = ["index", "client", "testing", "ui"];
/** Threads and processes begin with these. The names stay, as they are looked up beside the file that starts them. */
const starts = [
  ...["src/runners/module-thread.js", "src/runners/module-host-main.js", "src/runtime/app-speaker-thread.js"],
  ...["src/snapshot/lmdb-thread.js", "src/snapshot/lmdb-probe-process.js", "bin/main.js"],
];
const input = [...entries.map((name) => `src/${name}.js`), ...starts].map(at);
/** Nothing is joined with these. kron.js is evaluated until its command has ended: a piece that imports it would wait for that. */
const copied = [
  ...["bin/kron.js", "src/common-js.cjs"],
  ...["src/runners/module-thread-entry.cjs", "src/supervisor/app-preload.cjs"],
].map(at);
/**
 * What each of these imports is one piece, without what is in the pieces before: each file that is loaded costs a millisecond.
 * With a folder, only what is in the folder. The program shares the pieces of the library, but these need nothing of the
 * program: an application that is bundled with Kron does not contain it.
 */
const pieces = [
  ["shared", "src/client.js"],
  ["shared", "bin/main.js", "src"],
  ["ipc", "src/ipc/client.js"],
  ["ipc", "bin/commands/timers.js", "src"],
  ["ipc", "bin/commands/tui-source.js", "src"],
  ["library", "src/index.js"],
  ["serving", "src/runtime/serve.js"],
  ["file-store", "src/snapshot/file-store.js"],
  ["program", "bin/main.js"],
  ["views", "bin/commands/timers.js"],
  ["views", "bin/commands/tui-source.js"],
];
/** Smaller pieces are joined with others where both are loaded together. */
const pieceBytesMin = 30_000;

/**
 * Writes code shorter, but so that errors can be read. Names of functions, classes and private methods stay, for stack traces: esbuild
 * leaves the outer names of a script alone, so it gets what stands between imports and exports. What throws or makes an error
 * has a line of its own, as Node prints that line for an uncaught error.
 */
const smaller = {
  name: "smaller",
  async renderChunk(code) {
    const [, head, body, exports] =
      /^((?:#!.*\n|import .*;\n|export .* from .*;\n|\n)*)([\s\S]*?)((?:\nexport .*;|\n)*)$/.exec(`${code}\n`);
    const script = `"use strict";${body.replaceAll("import.meta.url", importMetaUrl)}`;
    const { code: minified } = await transform(hidePrivateMethods(script), shortLines);
    const shorter = withErrorLines(minified.replaceAll(privateMark, "#")).replaceAll(importMetaUrl, "import.meta.url");
    return {
      code: `${withoutImportsOfNode(head).trim()}\n${inAscii(shorter.replace('"use strict";', ""))}${exports.trim()}\n`,
      map: null,
    };
  },
};
const shortLines = { target: "node20", minify: true, lineLimit: 160, legalComments: "none" };
const importMetaUrl = "IMPORT_META_URL";
const privateMark = "PRIVATE_METHOD_";

/** Loading a package counts as a side effect. Otherwise a small piece that imports it is joined with pieces that do not need it. */
const besidePackages = {
  name: "beside-packages",
  resolveId: (id) =>
    packageOf(id) in joinedPackages
      ? { id: `kron:${fileOf(packageOf(id))}`, external: true, moduleSideEffects: true }
      : undefined,
};

rmSync(folder, { recursive: true, force: true });
await joinPackages();
await joinCode();
writeCommonJs();
for (const path of copied) copyFileSync(path, resolve(folder, basename(path)));
// npm sets this mode only when it installs. A project that links to this folder must be able to run the command after each build.
chmodSync(resolve(folder, "kron.js"), 0o755);
await joinDeclarations();

async function joinCode() {
  let modulesOf;
  const bundle = await rollup({
    input,
    external: (id) => !(packageOf(id) in joinedPackages) && isPackage(id),
    treeshake: { moduleSideEffects: (id) => input.includes(id) },
    plugins: [besidePackages, smaller],
    onwarn: warn,
    logLevel: "warn",
  });
  await bundle.write({
    dir: folder,
    entryFileNames: "[name].js",
    chunkFileNames: "[name]-[hash].js",
    paths: (id) => id.replace(/^kron:(.*)$/, "./$1.js"),
    manualChunks: (id, graph) => {
      modulesOf ??= modulesOfPieces(graph);
      return modulesOf.find(([, modules]) => modules.has(id))?.[0];
    },
    experimentalMinChunkSize: pieceBytesMin,
    hoistTransitiveImports: false,
  });
}

/** For an `import` of one of its own modules, Node reads all that the module exports, and so loads further modules. That takes 3 % of a start. */
function withoutImportsOfNode(imports) {
  return imports.replace(
    /^import (?:\* as )?(\{.*\}|\w+) from '(node:.*)';$/gm,
    (_, names, id) => `const ${names.replaceAll(" as ", ": ")} = process.getBuiltinModule("${id}");`,
  );
}

/** esbuild shortens all private names and no public ones. So private methods have a public name while it works. */
function hidePrivateMethods(script) {
  const nodes = nodesOf(script, ({ type }) => type === "MethodDefinition" || type === "PrivateIdentifier");
  const methods = new Set(nodes.filter(({ key }) => key?.type === "PrivateIdentifier").map(({ key }) => key.name));
  const uses = nodes.filter(({ type, name }) => type === "PrivateIdentifier" && methods.has(name));
  return edited(
    script,
    uses.map(({ start }) => ({ from: start, to: start + 1, text: privateMark })),
  );
}

/** Puts each `throw`, and each `new` of an error, on a line of its own. */
function withErrorLines(script) {
  const isError = ({ type, callee }) =>
    type === "ThrowStatement" || (type === "NewExpression" && /Error$/.test(callee.name ?? ""));
  const breaks = nodesOf(script, isError).flatMap(({ start, end }) => {
    // A line must not end after these words.
    const [word = ""] = /\b(?:return|throw|yield)[ (]*$/.exec(script.slice(start - 12, start)) ?? [];
    return [start - word.length, script[end] === ";" ? end + 1 : end];
  });
  return edited(
    script,
    [...new Set(breaks)].map((at) => ({ from: at, to: at, text: "\n" })),
  );
}

/**
 * Node keeps the text of each module in memory, with two bytes for each character if only one of them needs that. esbuild escapes such
 * characters in strings, but not in regular expressions.
 */
function inAscii(script) {
  return script.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

function nodesOf(script, isWanted) {
  const found = [];
  const visit = (node) => {
    if (isWanted(node)) found.push(node);
    for (const key in node) if (typeof node[key] === "object" && node[key] !== null) visit(node[key]);
  };
  visit(parseAst(script));
  return found;
}

/** `script` with each range replaced by its text. */
function edited(script, edits) {
  let result = "";
  let at = 0;
  for (const { from, to, text } of edits.sort((one, other) => one.from - other.from)) {
    result += script.slice(at, from) + text;
    at = to;
  }
  return result + script.slice(at);
}

/** The modules of each piece, some also in pieces before it. What the library loads later is a piece for each `import()`. */
function modulesOfPieces({ getModuleInfo }) {
  const importedBy = (first, ways) => {
    const found = new Set([first]);
    for (const id of found)
      for (const way of ways) for (const other of getModuleInfo(id)?.[way] ?? []) found.add(other);
    return found;
  };
  const library = [...importedBy(at("src/index.js"), ["importedIds", "dynamicallyImportedIds"])];
  const later = library.flatMap((id) => getModuleInfo(id)?.dynamicallyImportedIds ?? []);
  return [...pieces, ...later.map((id) => [basename(id, ".js"), id])].map(([name, first, inside = "."]) => {
    const modules = [...importedBy(at(first), ["importedIds"])];
    return [name, new Set(modules.filter((id) => id.startsWith(at(inside) + sep)))];
  });
}

async function joinPackages() {
  // Preact is in the program of the dashboard.
  const licences = new Map([["preact", licenceOf(resolve(dirname(dist), "node_modules/preact"))]]);
  for (const [name, { exported, leftOut = {} }] of Object.entries(joinedPackages)) {
    const { metafile } = await build({
      absWorkingDir: dirname(dist),
      stdin: { contents: exported, resolveDir: dirname(dist) },
      outfile: resolve(folder, `${fileOf(name)}.js`),
      ...shortLines,
      bundle: true,
      metafile: true,
      logLevel: "warning",
      platform: "node",
      format: "esm",
      plugins: [withoutRequire(leftOut)],
    });
    for (const path of Object.keys(metafile.inputs)) {
      const [root, packageName] = /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path) ?? [];
      if (root !== undefined) licences.set(packageName, licenceOf(resolve(dirname(dist), root)));
    }
  }
  const texts = [...licences].sort().map(([name, text]) => `${name}\n${"=".repeat(name.length)}\n\n${text.trim()}\n`);
  writeFileSync(resolve(folder, "licences.txt"), texts.join("\n\n"));
}

function licenceOf(root) {
  const file = readdirSync(root).find((name) => /^licen[cs]e/i.test(name));
  if (file !== undefined) return readFileSync(resolve(root, file), "utf8");
  const { license, author, repository } = JSON.parse(readFileSync(resolve(root, "package.json"), "utf8"));
  return [license, author?.name ?? author, repository?.url ?? repository].join("\n");
}

/** For a `require()` that cannot load modules. */
function writeCommonJs() {
  for (const name of entries) {
    writeFileSync(
      resolve(folder, `${name}.cjs`),
      `Object.assign(exports, require("./common-js.cjs")("./${name}.js"));\n`,
    );
  }
}

/**
 * Two files of declarations for each entry, one of them for `require()`, and one for what they share. This is CommonJS, which both may
 * import. They are not beside the code, where Next.js would read them as code.
 */
async function joinDeclarations() {
  const compilerOptions = { allowImportingTsExtensions: true, noEmit: true, skipLibCheck: true, types: ["node"] };
  const declared = entries.map((name) => [name, at(`src/${name}.d.ts`)]);
  const bundle = await rollup({
    input: Object.fromEntries(declared),
    external: isPackage,
    plugins: [dts({ tsconfig: false, compilerOptions })],
    onwarn: warn,
  });
  const { output } = await bundle.generate({
    entryFileNames: "[name]",
    chunkFileNames: "[name]",
    manualChunks: (id) => (declared.some(([, path]) => path === id) ? undefined : "types"),
    minifyInternalExports: false,
  });
  const folder = at("types");
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  for (const { fileName, code } of output) {
    const forRequire = code.replace(/(?<= from '\.\/\w+)(\.js)?(?=')/g, ".cjs");
    writeFileSync(resolve(folder, `${fileName}.d.cts`), forRequire);
    if (fileName === "types") continue;
    writeFileSync(resolve(folder, `${fileName}.d.ts`), forRequire.replace(/'\.\/(?!types)(\w+)\.cjs'/g, "'./$1.js'"));
  }
}

/** `@scope/name` for `@scope/name/part`. */
function packageOf(id) {
  return id.split("/", id.startsWith("@") ? 2 : 1).join("/");
}

/** The file of a joined package, without its ending. */
function fileOf(name) {
  return name.replace("@", "").replace("/", "-");
}

function isPackage(id) {
  return !id.startsWith(".") && !id.startsWith(sep);
}

/** Cycles of imports are the linter's business, and `this` is what the compiler writes for `using`. */
function warn({ code, message }) {
  if (["CIRCULAR_DEPENDENCY", "THIS_IS_UNDEFINED", "PLUGIN_WARNING"].includes(code)) return;
  throw new Error(message);
}
