import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { type FileResult, runTestFiles } from "../support/run-test-files.ts";
import { type Killer, type Mutant, mutateSource } from "./mutant.ts";

export interface Verdict {
  /** `broken` means that the test says nothing about the mutant, because it doesn't run, or fails without it. */
  readonly kind: "killed" | "survived" | "broken";
  readonly result: FileResult;
}

/** Runs tests against a copy of the build, mutating one file at a time. */
export class MutationRunner {
  readonly #root = mkdtempSync(join(tmpdir(), "kron-mutants-"));
  /** Each test's result without a mutant. */
  readonly #controls = new Map<string, FileResult>();

  constructor() {
    for (const name of readdirSync(repositoryPath("."))) {
      if (name === "dist") cpSync(repositoryPath(name), join(this.#root, name), { recursive: true });
      else symlinkSync(repositoryPath(name), join(this.#root, name));
    }
  }

  async run(mutant: Mutant): Promise<Verdict> {
    const { killedBy } = mutant;
    const control = this.#controls.get(killedBy.join()) ?? (await this.#runTest(killedBy));
    this.#controls.set(killedBy.join(), control);
    if (control.problems.length > 0 || !control.report?.passed) return { kind: "broken", result: control };

    const restore = this.#mutate(mutant);
    const result = await this.#runTest(killedBy).finally(restore);
    if (result.problems.length === 0) return { kind: "survived", result };

    // A mutant that can't even be loaded would fail any test.
    return { kind: result.hasStarted ? "killed" : "broken", result };
  }

  close(): void {
    rmSync(this.#root, { recursive: true, force: true });
  }

  #runTest([file, title]: Killer): Promise<FileResult> {
    const root = join(this.#root, "dist/test");
    const options = { root, title, selectedTiers: ["unit", "integration"], stallTimeoutMs: 60_000 } as const;
    return new Promise((onResult) => void runTestFiles([`${file}.test.js`], { ...options, onResult }));
  }

  /** Returns a function that restores the file. */
  #mutate(mutant: Mutant): () => void {
    const path = join(this.#root, "dist", mutant.file.replace(/ts$/, "js"));
    const built = readFileSync(path);

    const format = path.endsWith(".cjs") ? "cjs" : "esm";
    const { code } = transformSync(mutateSource(mutant), { loader: "ts", format, banner: '"use strict";' });
    writeFileSync(path, code.replace(/((?:from |import ?\(?)"\.[^"]*\.c?)ts"/g, '$1js"'));
    return () => writeFileSync(path, built);
  }
}
