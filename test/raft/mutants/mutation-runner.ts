import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import type { Mutant } from "./mutants.ts";

/** What killed a mutant: the protocol tests, the simulation, or nothing. */
export type Verdict = "rules" | "simulation" | "survived";

/** A mutant may loop forever. The simulation normally takes about half a minute. */
const timeoutMs = 120_000;

/** Runs tests against a copy of the build, mutating one file at a time. */
export class MutationRunner {
  readonly #root = mkdtempSync(repositoryPath("dist/mutants-"));

  constructor() {
    for (const directory of [
      "src/primitives",
      "src/text",
      "src/core",
      "src/journal",
      "src/raft",
      "test/raft",
      "test/support",
      "test/tooling",
      "scripts/harness",
    ]) {
      cpSync(repositoryPath(`dist/${directory}`), join(this.#root, directory), { recursive: true });
    }
  }

  /** Runs the suites in `order` against `mutant` (or the unmodified core), and returns the first that fails. */
  run(mutant: Mutant | undefined, order: readonly ("rules" | "simulation")[] = ["rules", "simulation"]): Verdict {
    const mutation = mutant === undefined ? undefined : this.#mutate(mutant);
    try {
      return order.find((suite) => !this.#passes(suite)) ?? "survived";
    } finally {
      mutation?.restore();
    }
  }

  close(): void {
    rmSync(this.#root, { recursive: true, force: true });
  }

  #passes(suite: "rules" | "simulation"): boolean {
    const script = join(this.#root, `test/raft/mutants/${suite}.js`);
    return spawnSync(process.execPath, [script], { timeout: timeoutMs, stdio: "ignore" }).status === 0;
  }

  #mutate({ file, from, to }: Mutant): { restore(): void } {
    const source = readFileSync(repositoryPath(`src/raft/core/${file}`), "utf8");
    if (source.split(from).length !== 2) throw new Error(`Expected exactly one match in ${file} for: ${from}`);
    const { code } = transformSync(
      source.replace(from, () => to),
      { loader: "ts", format: "esm" },
    );
    const path = join(this.#root, "src/raft/core", file.replace(/\.ts$/, ".js"));
    const built = readFileSync(path);
    writeFileSync(path, code.replace(/(from "\.[^"]*)\.ts"/g, '$1.js"'));
    return { restore: () => writeFileSync(path, built) };
  }
}
