import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { repositoryPath } from "../../tooling/source-files.ts";
import type { Mutant } from "./mutants.ts";

/** What killed a mutant: the protocol tests, the simulation, or nothing. */
export type Verdict = "rules" | "simulation" | "survived";

/** A mutant may loop forever. The tests normally take a few seconds at most. */
const timeoutMs = 120_000;

/** Runs tests against a copy of the build, mutating one file at a time. */
export class Hunt {
  readonly #root = mkdtempSync(repositoryPath("dist/mutants-"));

  constructor() {
    for (const folder of ["src/core", "src/journal", "src/raft", "test/raft", "test/support", "test/tooling"]) {
      cpSync(repositoryPath(`dist/${folder}`), join(this.#root, folder), { recursive: true });
    }
  }

  /** Runs the suites in `order` against `mutant` (or the unmodified core), and returns the first that fails. */
  judge(mutant: Mutant | undefined, order: readonly ("rules" | "simulation")[] = ["rules", "simulation"]): Verdict {
    const spoilt = mutant === undefined ? undefined : this.#spoil(mutant);
    try {
      return order.find((suspects) => !this.#passes(suspects)) ?? "survived";
    } finally {
      spoilt?.mend();
    }
  }

  close(): void {
    rmSync(this.#root, { recursive: true, force: true });
  }

  #passes(suspects: "rules" | "simulation"): boolean {
    const script = join(this.#root, `test/raft/mutants/${suspects}.js`);
    return spawnSync(process.execPath, [script], { timeout: timeoutMs, stdio: "ignore" }).status === 0;
  }

  #spoil({ file, from, to }: Mutant): { mend(): void } {
    const source = readFileSync(repositoryPath(`src/raft/core/${file}`), "utf8");
    if (source.split(from).length !== 2) throw new Error(`Expected exactly one match in ${file} for: ${from}`);
    const { code } = transformSync(
      source.replace(from, () => to),
      { loader: "ts", format: "esm" },
    );
    const path = join(this.#root, "src/raft/core", file.replace(/\.ts$/, ".js"));
    const built = readFileSync(path);
    writeFileSync(path, code.replace(/(from "\.[^"]*)\.ts"/g, '$1.js"'));
    return { mend: () => writeFileSync(path, built) };
  }
}
