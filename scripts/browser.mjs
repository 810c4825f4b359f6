// Builds the dashboard in browser/ into dist/src/ui/assets.js (see src/ui/assets.d.ts), and lists the packages that it
// contains.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { minifySync } from "oxc-minify";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));

/** esbuild mistakes a .cts file with type exports for an ES module, so give it the compiled file. */
const compiledCommonJs = {
  name: "compiled-commonjs",
  setup: ({ onResolve }) =>
    onResolve({ filter: /\.cts$/ }, ({ path, resolveDir }) => ({
      path: resolve("dist", relative(".", resolveDir), path.replace(/\.cts$/, ".cjs")),
    })),
};

/**
 * Kron only uses cron-parser for parsing, and computes due times itself, so we stub out its date arithmetic, which
 * would be a quarter of the bundle. cron-parser is pinned, and the cron tester's browser test fails if an upgrade needs
 * the stubbed modules.
 */
const stubs = {
  CronDate: "exports.DAYS_IN_MONTH = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];",
  // This formats expressions and checks fields against each other, but Kron parses one field at a time.
  CronFieldCollection: "exports.CronFieldCollection = class { constructor(fields) { return fields; } };",
  CronExpression: "exports.CronExpression = class { constructor(fields) { this.fields = fields; } };",
  // Kron resolves `H` itself.
  random: "exports.seededRandom = () => () => 0;",
};
const parserOnly = {
  name: "parser-only",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^\.\.?\/(Cron(Date|FieldCollection|Expression)|utils\/random)$/ }, ({ path }) => ({
      path: basename(path),
      namespace: "stub",
    }));
    onLoad({ filter: /./, namespace: "stub" }, ({ path }) => ({ contents: stubs[path] }));
  },
};

/** Calls to `h` are shorter than the automatic runtime's, which name `children` every time. */
const classicJsx = {
  name: "classic-jsx",
  setup({ onLoad }) {
    const pragmas = "/* @jsxRuntime classic */ /* @jsx preact.h */ /* @jsxFrag preact.Fragment */";
    onLoad({ filter: /\.tsx$/ }, ({ path }) => ({
      contents: `${pragmas} import * as preact from "preact"; ${readFileSync(path, "utf8")}`,
      loader: "tsx",
    }));
  },
};

const target = ["chrome123", "firefox121", "safari17.5"];
const { outputFiles, metafile } = await build({
  absWorkingDir: process.cwd(),
  entryPoints: { script: "browser/main.tsx", style: "browser/style/kron.css" },
  outdir: "dist",
  write: false,
  metafile: true,
  bundle: true,
  minify: true,
  charset: "utf8",
  // Otherwise, a constant that's built with one of these stays in the bundle even if nothing uses it.
  pure: ["Object.freeze", "Object.keys", "Object.values", "RegExp"],
  // These entry points are smaller than the packages' main ones.
  alias: {
    "cron-parser": "./node_modules/cron-parser/dist/CronExpressionParser.js",
    cronstrue: "./node_modules/cronstrue/dist/cronstrue.min.js",
  },
  format: "esm",
  target,
  logLevel: "warning",
  plugins: [compiledCommonJs, parserOnly, classicJsx],
});

const output = (extension) => outputFiles.find(({ path }) => path.endsWith(extension)).text;

// Oxc's output compresses about 3% better than esbuild's.
const { code: script, errors } = minifySync("script.js", output(".js"), { module: true, compress: { target } });
if (errors.length > 0) throw new Error(`Cannot minify the dashboard: ${errors[0].message}`);

const assets = { script, style: output(".css"), icon: readFileSync("browser/kron.svg", "utf8") };
const lines = Object.entries(assets).map(([name, text]) => `export const ${name} = ${JSON.stringify(text)};\n`);
mkdirSync("dist/src/ui", { recursive: true });
writeFileSync("dist/src/ui/assets.js", lines.join(""));

const packageRoots = Object.keys(metafile.inputs).flatMap(
  (path) => /^(?:\(disabled\):)?(.*node_modules\/(?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? [],
);
writeFileSync("dist/dashboard-licenses.txt", [...new Set(packageRoots)].sort().map(licenseNotice).join("\n\n"));

function licenseNotice(root) {
  const { name, version } = JSON.parse(readFileSync(`${root}/package.json`, "utf8"));
  const file = readdirSync(root).find((entry) => /^licen[cs]e/i.test(entry));
  return `${name} ${version}\n\n${readFileSync(`${root}/${file}`, "utf8").trim()}\n`;
}
