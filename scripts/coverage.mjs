// Runs the unit and integration tests under V8 coverage and enforces the thresholds: 100% of lines and branches in
// `fullyCoveredDirectories`, and 90% of lines in the rest of src/ and bin/.
//
//   node scripts/coverage.mjs [--no-thresholds] [arguments for dist/test/run.js …]
//
// Child processes and worker threads inherit NODE_V8_COVERAGE, but a killed process writes no coverage. Reports go to
// coverage/, and the suite's summary is repeated as the last line of output.

import { spawn, spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { mergeCoverage } from "./merge-coverage.mjs";

const fullyCoveredDirectories = ["src/primitives/", "src/text/", "src/core/", "src/disk/", "src/journal/"];
const minLinesPercent = 90;

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const rawDirectory = join(root, "coverage", "v8");
const testArguments = process.argv.slice(2).filter((argument) => argument !== "--no-thresholds");
const hasThresholds = !process.argv.includes("--no-thresholds");

rmSync(join(root, "coverage"), { recursive: true, force: true });
mkdirSync(rawDirectory, { recursive: true });
// Hide the source maps while the suite runs. Otherwise every Node.js process copies them into its coverage file, which
// takes longer than collecting the coverage.
process.on("exit", () => renameInDist(".js.map-aside", ".js.map"));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
renameInDist(".js.map", ".js.map-aside");
const suite = await runSuite();
renameInDist(".js.map-aside", ".js.map");
const reported = report();
const shortfalls = reported && hasThresholds ? findShortfalls() : [];
for (const line of shortfalls) console.log(`coverage: ${line}`);
if (!reported) console.log("coverage: c8 failed to generate the report");
console.log(suite.counts);
process.exitCode = suite.exitCode === 0 && reported && shortfalls.length === 0 ? 0 : 1;

/** Renames every file in dist/ that ends in `from` to end in `to`. */
function renameInDist(from, to) {
  for (const name of readdirSync(join(root, "dist"), { recursive: true })) {
    const path = join(root, "dist", name);
    if (path.endsWith(from)) renameSync(path, path.slice(0, -from.length) + to);
  }
}

/** Runs the suite, streaming its output. Resolves to its exit code and summary line. */
function runSuite() {
  const child = spawn(
    process.execPath,
    [join(root, "dist/test/run.js"), "--tier=unit", "--tier=integration", "--tier=nightly", ...testArguments],
    {
      stdio: ["ignore", "pipe", "inherit"],
      // Run the unbundled build, because coverage of dist/lib can't be attributed to source files.
      env: { ...process.env, NODE_V8_COVERAGE: rawDirectory, TEST_KRON_PROGRAM: "dist/bin/kron.js", TEST_FULL: "1" },
    },
  );
  let tail = "";
  child.stdout.on("data", (chunk) => {
    process.stdout.write(chunk);
    tail = (tail + chunk.toString("utf8")).slice(-4096);
  });
  return new Promise((resolve) => {
    child.on("close", (exitCode) => {
      const counts = tail.match(/^\d+ passed, \d+ failed, \d+ skipped$/gm)?.at(-1);
      resolve({ exitCode: counts === undefined ? 1 : exitCode, counts: counts ?? "0 passed, 1 failed, 0 skipped" });
    });
  });
}

/** Runs c8 to map the raw data back to the sources. Returns false on failure. */
function report() {
  mergeCoverage(
    rawDirectory,
    ["dist/src/", "dist/bin/"].map((directory) => pathToFileURL(join(root, directory)).href),
  );
  const { status } = spawnSync(
    process.execPath,
    [
      join(root, "node_modules/c8/bin/c8.js"),
      ...["report", "--temp-directory", rawDirectory, "--reports-dir", join(root, "coverage")],
      // With --all, files that no test loads count as uncovered.
      ...["--all", "--src", root, "--include", "dist/src/**/*.js", "--include", "dist/bin/**/*.js"],
      ...typeOnlyFiles().flatMap((file) => ["--exclude", file]),
      ...["--reporter", "json-summary", "--reporter", "html", "--reporter", "text", "--skip-full"],
    ],
    { cwd: root, stdio: "inherit" },
  );
  rmSync(rawDirectory, { recursive: true, force: true });
  return status === 0;
}

/** Lists the compiled files that contain only types. They're never loaded, and have nothing to cover. */
function typeOnlyFiles() {
  const built = ["dist/src", "dist/bin"].flatMap((directory) => {
    try {
      return readdirSync(join(root, directory), { recursive: true }).map((name) => `${directory}/${name}`);
    } catch (error) {
      if (error.code === "ENOENT") return [];
      throw error;
    }
  });
  const comments = /\/\*[\s\S]*?\*\/|\/\/.*/g;
  return built
    .filter((file) => file.endsWith(".js"))
    .filter((file) => readFileSync(join(root, file), "utf8").replace(comments, "").trim() === "export {};");
}

/** Returns a message for each threshold that isn't met. */
function findShortfalls() {
  const summary = JSON.parse(readFileSync(join(root, "coverage", "coverage-summary.json"), "utf8"));
  const shortfalls = [];
  const others = { covered: 0, total: 0 };
  for (const [path, { lines, branches }] of Object.entries(summary)) {
    if (path === "total") continue;
    const file = relative(root, path).split(sep).join("/");
    if (fullyCoveredDirectories.some((directory) => file.startsWith(directory))) {
      if (lines.covered < lines.total) shortfalls.push(`${file}: ${lines.covered} of ${lines.total} lines`);
      if (branches.covered < branches.total)
        shortfalls.push(`${file}: ${branches.covered} of ${branches.total} branches`);
    } else {
      others.covered += lines.covered;
      others.total += lines.total;
    }
  }
  const percent = others.total === 0 ? 100 : (100 * others.covered) / others.total;
  console.log(`coverage: ${percent.toFixed(1)}% of lines outside ${fullyCoveredDirectories.join(", ")}`);
  if (percent < minLinesPercent) shortfalls.push(`below the ${minLinesPercent}% threshold`);
  return shortfalls;
}
