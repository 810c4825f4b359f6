// Builds the dashboard's program and style sheet from browser/ into dist/src/ui/assets.js, see src/ui/assets.d.ts.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { joinedPackages, withoutRequire } from "./joined-packages.mjs";

const at = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));
const cronParser = joinedPackages["cron-parser"];

const { outputFiles } = await build({
  absWorkingDir: at(""),
  entryPoints: { script: "browser/main.tsx", style: "browser/style/kron.css" },
  outdir: "dist",
  write: false,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome123", "firefox121", "safari17.5"],
  logLevel: "warning",
  plugins: [withoutRequire({ ...cronParser.leftOut, "cron-parser": cronParser.exported }, at(""))],
});

const textOf = (ending) => outputFiles.find(({ path }) => path.endsWith(ending)).text;
const assets = { script: textOf(".js"), style: textOf(".css"), icon: readFileSync(at("browser/kron.svg"), "utf8") };
const lines = Object.entries(assets).map(([name, text]) => `export const ${name} = ${JSON.stringify(text)};\n`);
mkdirSync(at("dist/src/ui"), { recursive: true });
writeFileSync(at("dist/src/ui/assets.js"), lines.join(""));
