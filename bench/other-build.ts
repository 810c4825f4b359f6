/** Builds another commit, so that this checkout's benchmarks can measure it. */

import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryPath } from "../scripts/harness/repository-path.ts";

/** Returns the root of the build, which is kept for the next run. */
export function buildCommit(revision: string): string {
  const args = ["rev-parse", "--verify", "--end-of-options", `${revision}^{commit}`];
  const commit = execFileSync("git", args, { cwd: repositoryPath("."), encoding: "utf8" }).trim();
  const root = join(tmpdir(), "kron-peers", `kron-${commit}`);
  const marker = join(root, "built");

  if (!existsSync(marker)) {
    console.log(`Building ${commit}`);
    rmSync(root, { recursive: true, force: true });
    mkdirSync(root, { recursive: true });
    execFileSync("git", ["archive", "--output", join(root, "source.tar"), commit], { cwd: repositoryPath(".") });
    execFileSync("tar", ["-xf", "source.tar"], { cwd: root });
    const options = { cwd: root, stdio: "inherit" } as const;
    execFileSync("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"], options);
    execFileSync("npm", ["run", "--silent", "compile"], options);
    writeFileSync(marker, "");
  }

  // Both builds have to do the same work.
  for (const path of ["dist/bench", "dist/scripts/harness"])
    cpSync(repositoryPath(path), join(root, path), { recursive: true });
  return root;
}
