/** A project that has installed the packed package, as a user's would have. */

import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";

export class UserProject {
  readonly directory = realpathSync(scratchDirectory());

  /** Installs Kron and `packages`. */
  install(packages: string): void {
    this.run(`npm pack --ignore-scripts --pack-destination . ${repositoryPath("")}`);
    const tarball = readdirSync(this.directory).find((name) => name.endsWith(".tgz"));
    this.run(`npm install --no-audit --no-fund --prefer-offline ./${tarball} ${packages}`);
  }

  write(files: Readonly<Record<string, string | object>>): void {
    for (const [name, content] of Object.entries(files)) {
      const path = join(this.directory, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    }
  }

  /** Runs a shell command, which must succeed, and returns its output. */
  run(command: string): string {
    const options = { cwd: this.directory, shell: true, encoding: "utf8", timeout: 300_000 } as const;
    const { status, stdout, stderr } = spawnSync(command, options);
    is(status, 0, `${command}\n${stdout}${stderr}`);
    return stdout;
  }
}
