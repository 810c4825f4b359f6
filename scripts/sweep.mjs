// Removes from dist/ what no source makes any more: a stale file could pass for one that the sources still hold. The
// rest stays, so that a build compiles only what has changed. `--all` removes everything.
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("..", import.meta.url));
const dist = join(root, "dist");

if (process.argv.includes("--all")) rmSync(dist, { recursive: true, force: true });
else if (existsSync(dist)) sweep();

function sweep() {
  for (const item of readdirSync(dist, { recursive: true, withFileTypes: true })) {
    const path = join(item.parentPath, item.name);
    const place = relative(dist, path);
    // These folders are made anew by each build, and the compiler's notes stand beside them.
    if (!item.isFile() || /^(lib|types)[/\\]/.test(place) || !place.includes(sep)) continue;
    const source = join(root, place).replace(/(?:\.d)?\.(c?)[jt]s(?:\.map)?$/, ".$1ts");
    // A module that a script builds has only a declaration.
    if (!existsSync(source) && !existsSync(source.replace(/\.ts$/, ".d.ts"))) rmSync(path);
  }
}
