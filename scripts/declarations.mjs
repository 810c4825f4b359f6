// Bundles the public type declarations into dist/types. They aren't in dist/lib, where Next.js would try to parse them
// as code.
//
// Each entry gets a .d.ts for `import` and a .d.cts for `require()`. What they share is in types.d.cts, which both can
// import.

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { rollup } from "rollup";
import { dts } from "rollup-plugin-dts";

process.chdir(fileURLToPath(new URL("../dist", import.meta.url)));

const input = Object.fromEntries(
  ["index", "client", "testing", "ui", "nestjs"].map((name) => [name, resolve(`src/${name}.d.ts`)]),
);
/** These stay with their entry, which is their only user. NestJS's `Cron` and `Task` would also clash with shared types. */
const entryDirectories = [resolve("src/nestjs"), resolve("src/testing")];
const compilerOptions = { allowImportingTsExtensions: true, noEmit: true, skipLibCheck: true, types: ["node"] };
const bundle = await rollup({
  input,
  external: (id) => !id.startsWith(".") && !isAbsolute(id),
  plugins: [dts({ tsconfig: false, compilerOptions })],
  onwarn({ code, message }) {
    if (code !== "CIRCULAR_DEPENDENCY" && code !== "PLUGIN_WARNING") throw new Error(message);
  },
});
const { output } = await bundle.generate({
  entryFileNames: "[name]",
  chunkFileNames: "[name]",
  manualChunks: (id) =>
    Object.values(input).includes(id) || entryDirectories.some((path) => id.startsWith(path)) ? undefined : "types",
  minifyInternalExports: false,
});

rmSync("types", { recursive: true, force: true });
mkdirSync("types");
for (const { fileName, code } of output) {
  const forRequire = code.replace(/(?<= from '\.\/\w+)(\.js)?(?=')/g, ".cjs");
  writeFileSync(`types/${fileName}.d.cts`, forRequire);
  if (fileName === "types") continue;
  writeFileSync(`types/${fileName}.d.ts`, forRequire.replace(/'\.\/(?!types)(\w+)\.cjs'/g, "'./$1.js'"));
}
