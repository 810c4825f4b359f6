import { deepEqual } from "node:assert/strict";
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { resolveImport } from "../../../src/handler/identity/resolve-import.ts";
import { scanImports } from "../../../src/handler/identity/scan-imports.ts";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a handler's imports");
test.after(removeDirectories);

for (const [text, kind] of [
  ['import a, { b as c } from "x";', "required"],
  ['import {\n  a,\n} from "x"', "required"],
  ['f();import{a as b}from"x";', "required"],
  ['export * from "x";', "required"],
  ['import "x";', "required"],
  ['const { a } = await import("@/x");', "required"],
  ['import type { A } from "x";', "optional"],
  ['try { await import("x") } catch {}', "optional"],
  ['require("x")', "optional"],
  ['sql`select * from "x"`', "optional"],
  ["await import(name)", "computed"],
  ['import("./" + name)', "computed"],
  ["require(join(root, name))", "computed"],
  ["loader.import(name); // import() and require() load files", "none"],
] as const) {
  test(`${JSON.stringify(text)} has an import that's ${kind}`, () => {
    const { specifiers, required, hasComputedImport, hasComputedRequire } = scanImports(text);
    const found = {
      computed: hasComputedImport || hasComputedRequire,
      required: required.size,
      optional: specifiers.size,
    };
    deepEqual(Object.entries(found).find(([, isFound]) => isFound)?.[0] ?? "none", kind);
  });
}

test("a specifier resolves to the app's files for every condition", () => {
  const manifests = {
    "package.json": { imports: { "#lib/*": { development: "./src/*.ts", import: "./lib/*.js" }, "#shared": "shared" } },
    "shared/package.json": {
      exports: { ".": { types: "./a.d.ts", import: "./a.js", require: "./a.cjs" }, "./b/*.js": { import: "./*.js" } },
    },
    "node_modules/library/package.json": { exports: { import: "./a.js" } },
  };
  const empty = ["app.js", "src/a.ts", "lib/a.js", "src/b/index.ts", "src/c.tsx", "node_modules/library/a.js"];
  const files = [...empty, "shared/a.d.ts", "shared/a.js", "shared/a.cjs", "shared/c.js"].map(
    (name) => [name, {}] as const,
  );

  const root = freshDirectory();
  for (const [name, content] of [...Object.entries(manifests), ...files]) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), JSON.stringify(content));
  }
  symlinkSync(join(root, "shared"), join(root, "node_modules/shared"));

  const expected = {
    "./src/a.js": "src/a.ts",
    "./src/a": "src/a.ts",
    "./src/b": "src/b/index.ts",
    "./src/c": "src/c.tsx",
    "#lib/a": "lib/a.js src/a.ts",
    "#shared": "shared/a.cjs shared/a.js",
    shared: "shared/a.cjs shared/a.js",
    "shared/b/c.js": "shared/c.js",
    library: "",
    "node:fs": "",
    "./gone.js": undefined,
    "shared/gone": undefined,
    "@/alias": undefined,
  };
  const resolve = (specifier: string): string | undefined => {
    const paths = resolveImport(specifier, join(root, "app.js"))?.map((path) => relative(realpathSync(root), path));
    return paths && [...new Set(paths)].sort().join(" ");
  };
  deepEqual(Object.fromEntries(Object.keys(expected).map((each) => [each, resolve(each)])), expected);
});

test.run();
