import { match, strictEqual } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";

const manifest = JSON.parse(readFileSync(repositoryPath("package.json"), "utf8")) as {
  readonly bin: { readonly kron: string };
  readonly engines: { readonly node: string };
  readonly exports: object;
};
const entries = Object.keys(manifest.exports)
  .filter((path) => path !== "./package.json")
  .map((path) => path.replace(".", "kron-scheduler"));

/** Checks that the CLI and every entry point refuse to run on a Node.js, given as a program and its arguments. */
export function checkRefuses(program: string, ...flags: readonly string[]): void {
  const run = (...args: readonly string[]) =>
    spawnSync(program, [...flags, ...args], { cwd: repositoryPath(""), encoding: "utf8" });

  const cli = run(manifest.bin.kron, "--version");
  strictEqual(cli.status, 1);
  match(cli.stderr, new RegExp(`^kron: Kron requires Node.js ${manifest.engines.node.replace(">=", "")} or later`));

  const checkEntries = (load: "import" | "require", names: readonly string[], ...loadFlags: readonly string[]) => {
    const script = `(async () => {
      for (const name of ${JSON.stringify(names)}) {
        try { await ${load}(name); console.log(name, "loaded"); }
        catch (error) { console.log(name, error.code ?? error); }
      }
    })()`;
    const { stdout } = run(...loadFlags, "--eval", script);
    strictEqual(stdout, names.map((name) => `${name} KRON_PLATFORM_UNSUPPORTED\n`).join(""));
  };
  checkEntries("import", entries);
  checkEntries("require", entries);

  // Without `require(esm)`, as in Jest, we get the CommonJS build. NestJS itself can't load that way.
  const withoutNest = entries.filter((name) => !name.endsWith("/nestjs"));
  checkEntries("require", withoutNest, "--no-experimental-require-module");
}
