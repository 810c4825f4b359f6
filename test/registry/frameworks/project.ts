/** A user's project, in a directory next to a clone of Kron, as docs/guide/frameworks.md assumes. */

import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { blocksOf } from "../../docs/shell-session.ts";
import { WebServer } from "./web-server.ts";

const [introduction = "", ...sections] = readFileSync(repositoryPath("docs/guide/frameworks.md"), "utf8").split(
  /^## /m,
);

export function guideSection(heading: string): string {
  const section = sections.find((text) => text.startsWith(`${heading}\n`));
  assert.ok(section, `The guide has no section for ${heading}`);
  return section;
}

export class Project {
  readonly directory = join(scratchDirectory(), "app");
  readonly #env: NodeJS.ProcessEnv = {
    ...process.env,
    PATH: [join(this.directory, "node_modules/.bin"), process.env.PATH].join(delimiter),
    // In CI, `nuxt dev` doesn't wait for the old server to close.
    CI: undefined,
    GITHUB_ACTIONS: undefined,
    DASHBOARD: "open",
    KRON_HOME: undefined,
    KRON_STORE: undefined,
    ASTRO_TELEMETRY_DISABLED: "1",
    NEXT_TELEMETRY_DISABLED: "1",
    NUXT_TELEMETRY_DISABLED: "1",
    TZ: "UTC",
  };

  constructor() {
    symlinkSync(repositoryPath(""), join(this.directory, "../kron"));
    this.write("package.json", '{ "name": "app", "type": "module" }');
  }

  /** Installs Kron with the guide's commands, along with `packages`. */
  install(packages: string): void {
    const [commands = ""] = blocksOf(introduction, "sh");
    this.run(`${commands.trim()} ${packages}`);
  }

  /** Writes the files in the guide's introduction, and those under `heading`. */
  copyFromGuide(heading: string): void {
    const blocks = (introduction + guideSection(heading)).matchAll(/^```js file=(\S+)\n([\s\S]*?)^```$/gm);
    for (const [, name = "", code = ""] of blocks) this.write(name, code);
  }

  read(name: string): string {
    return readFileSync(join(this.directory, name), "utf8");
  }

  write(name: string, text: string): void {
    const path = join(this.directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }

  /** Runs shell commands, stopping at the first failure, and returns their stdout. */
  run(commands: string): string {
    const options = { cwd: this.directory, env: this.#env, encoding: "utf8" } as const;
    const { status, stdout, stderr } = spawnSync("/bin/sh", ["-ec", commands], options);
    assert.is(status, 0, `${commands}\n${stdout}${stderr}`);
    return stdout;
  }

  launch(command: string, env: NodeJS.ProcessEnv = {}): Promise<WebServer> {
    return WebServer.launch(command, this.directory, { ...this.#env, ...env });
  }

  serve(command: string, env: NodeJS.ProcessEnv = {}): Promise<WebServer> {
    return WebServer.start(command, this.directory, { ...this.#env, ...env });
  }
}
