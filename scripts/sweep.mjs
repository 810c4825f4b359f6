// Deletes files in dist/ whose source no longer exists, so that stale output can't be imported or run as a test.
// Everything else stays, to keep builds incremental. `--all` deletes all of dist/.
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
    const relativePath = relative(dist, path);
    // Skip lib/ and types/, which every build regenerates, and top-level files such as the compiler's build info.
    if (!item.isFile() || /^(lib|types)[/\\]/.test(relativePath) || !relativePath.includes(sep)) continue;
    const source = join(root, relativePath).replace(/(?:\.d)?\.(c?)[jt]s(?:\.map)?$/, ".$1ts");
    // The only source of a generated module is its .d.ts file.
    if (!existsSync(source) && !existsSync(source.replace(/\.ts$/, ".d.ts"))) rmSync(path);
  }
}
