/** Checks that each `biome.json` rule we rely on rejects bad code and accepts the allowed cases. */

import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { suite } from "../support/suite.ts";

const test = suite("lint");

type Sample = readonly [title: string, rule: string, path: string, source: string];

const layers = "lint/style/noRestrictedImports";
const globals = "lint/style/noRestrictedGlobals";
const uses = (specifier: string): string => `import { x } from "${specifier}";\nexport const y = x;\n`;
const usesType = (specifier: string): string => `import type { X } from "${specifier}";\nexport type Y = X;\n`;

/** Code that must be rejected. Paths must be unique, since diagnostics are matched by file name. */
const rejected: readonly Sample[] = [
  ["core importing an I/O module", layers, "src/core/model/r1.ts", uses("../../journal/frame.ts")],
  ["primitives importing core", layers, "src/primitives/r1.ts", uses("../core/r9.ts")],
  ["core importing a port", layers, "src/core/model/r2.ts", usesType("../../ports.ts")],
  ["core importing Node", layers, "src/core/model/r3.ts", uses("node:fs")],
  ["core importing a package", layers, "src/core/model/r4.ts", uses("msgpackr")],
  ["core importing dynamically", layers, "src/core/model/r5.ts", `export const x = import("../../system.ts");\n`],
  ["core re-exporting an I/O module", layers, "src/core/model/r6.ts", `export { x } from "../../raft/core.ts";\n`],
  ["ports importing an I/O module", layers, "src/ports.ts", usesType("./journal/frame.ts")],
  ["a top-level bin file importing an I/O module", layers, "bin/r1.ts", uses("../src/ipc/client.ts")],
  ["Date in src", globals, "src/supervisor/r2.ts", "export const x = Date.now();\n"],
  ["setTimeout in src", globals, "src/ipc/r2.ts", "setTimeout(() => 1, 1);\n"],
  ["setInterval in src", globals, "src/ipc/r3.ts", "setInterval(() => 1, 1);\n"],
  ["setImmediate in src", globals, "src/ipc/r4.ts", "setImmediate(() => 1);\n"],
  ["performance in src", globals, "src/ipc/r5.ts", "export const x = performance.now();\n"],
  ["console in src", "lint/suspicious/noConsole", "src/ipc/r6.ts", `console.log("x");\n`],
  ["an import cycle", "lint/suspicious/noImportCycles", "src/core/r7.ts", uses("./r8.ts").replace("y = x", "x = 1; x")],
  ["a floating promise", "lint/nursery/noFloatingPromises", "src/r2.ts", "async function f() {}\nf();\n"],
  ["a promise as a condition", "lint/nursery/noMisusedPromises", "src/r3.ts", "async function f() {}\nif (f()) f;\n"],
  ["any", "lint/suspicious/noExplicitAny", "src/r5.ts", "export const x: any = 1;\n"],
  ["an enum", "lint/style/noEnum", "src/r6.ts", "export enum X {\n  a = 1,\n}\n"],
  [
    "a non-null assertion",
    "lint/style/noNonNullAssertion",
    "src/r7.ts",
    "export const f = (x?: string) => x!.length;\n",
  ],
  ["a default export", "lint/style/noDefaultExport", "src/r8.ts", "export default 1;\n"],
  [
    "a parameter property",
    "lint/style/noParameterProperties",
    "src/r9.ts",
    "export class X {\n  constructor(readonly x: number) {}\n}\n",
  ],
  ["a barrel file", "lint/performance/noBarrelFile", "src/r10.ts", `export { x } from "./core/x.ts";\n`],
  ["an import without its extension", "lint/correctness/useImportExtensions", "src/r11.ts", uses("./core/r9")],
  ["an undeclared package", "lint/correctness/noUndeclaredDependencies", "src/r12.ts", uses("left-pad")],
  ["an unused import", "lint/correctness/noUnusedImports", "src/r13.ts", `import { x } from "./core/r9.ts";\n`],
  ["a value import used as a type", "lint/style/useImportType", "src/r14.ts", usesType("./x.ts").replace(" type", "")],
  ["a builtin without node:", "lint/style/useNodejsImportProtocol", "src/r15.ts", uses("fs")],
  [
    "a file name that is not kebab-case",
    "lint/style/useFilenamingConvention",
    "src/camelCase.ts",
    "export const x = 1;\n",
  ],
  ["throwing a non-error", "lint/style/useThrowOnlyError", "src/r18.ts", `export function f() {\n  throw "x";\n}\n`],
  [
    "an empty catch without a reason",
    "lint/suspicious/noEmptyBlockStatements",
    "src/r19.ts",
    "export function f() {\n  try {\n    f();\n  } catch {}\n}\n",
  ],
  ["four-space indentation", "format", "src/r20.ts", "export function f() {\n    f();\n}\n"],
  ["single quotes", "format", "src/r21.ts", "export const x = 'y';\n"],
];

/** Code that must pass without diagnostics. */
const allowed: readonly (readonly [title: string, path: string, source: string])[] = [
  ["core importing core", "src/core/a1.ts", uses("./r9.ts")],
  ["a core subdirectory importing core", "src/core/time/a2.ts", uses("../r9.ts")],
  ["another module importing core types", "src/other/a1.ts", usesType("../core/r9.ts")],
  ["an I/O module importing Node", "src/ipc/a1.ts", uses("node:net")],
  ["the composition root importing I/O modules", "src/kron.ts", uses("./journal/frame.ts")],
  ["a command importing I/O modules", "bin/commands/a1.ts", uses("../../src/journal/format/frame.ts")],
  [
    "time APIs in the system clock",
    "src/system/system.ts",
    "export const now = () => Date.now();\nsetTimeout(now, 1);\n",
  ],
  ["tests with timers", "test/a1.test.ts", "setTimeout(() => 1, 1);\nconsole.log(Date.now());\n"],
  ["assigning a parameter", "src/a1.ts", "export function f(x: number) {\n  x += 1;\n  return x;\n}\n"],
];

const support: Readonly<Record<string, string>> = {
  "src/core/r8.ts": uses("./r7.ts"),
  "src/core/r9.ts": "export const x = 1;\nexport type X = number;\n",
  "src/journal/format/frame.ts": "export const x = 1;\n",
};

const findings = new Map<string, Set<string>>();

test.before(() => {
  const root = mkdtempSync(join(tmpdir(), "kron-lint-"));
  try {
    for (const name of ["biome.json", "package.json"]) copyFileSync(repositoryPath(name), join(root, name));
    const files = [...rejected.map(([, , path, source]) => [path, source] as const)];
    files.push(...allowed.map(([, path, source]) => [path, source] as const), ...Object.entries(support));
    for (const [path, source] of files) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), source);
    }
    for (const { category, location } of lint(root)) {
      const path = typeof location.path === "string" ? location.path : location.path.file;
      findings.set(path, (findings.get(path) ?? new Set()).add(category));
    }
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});

interface Diagnostic {
  readonly category: string;
  readonly location: { readonly path: string | { readonly file: string } };
}

function lint(root: string): readonly Diagnostic[] {
  const biome = repositoryPath("node_modules/@biomejs/biome/bin/biome");
  const args = ["check", "--error-on-warnings", "--max-diagnostics=none", "--reporter=json", "."];
  const result = spawnSync(process.execPath, [biome, ...args], { cwd: root, encoding: "utf8" });
  assert.is(result.status, 1, "Biome must report errors for these samples");
  return (JSON.parse(result.stdout) as { diagnostics: Diagnostic[] }).diagnostics;
}

for (const [title, rule, path] of rejected) {
  test(`rejects ${title}`, () => {
    assert.ok(findings.get(path)?.has(rule), `${rule} should reject ${path}; found ${[...(findings.get(path) ?? [])]}`);
  });
}

for (const [title, path] of allowed) {
  test(`allows ${title}`, () => {
    assert.equal([...(findings.get(path) ?? [])], []);
  });
}

test.run();
