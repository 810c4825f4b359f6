/** Supervises an app whose source a test replaces, as a deploy would. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { Supervised } from "./supervised.ts";

/** Writes the app. `source` can use `kron`. */
export function writeRelease(directory: string, source: string): void {
  const library = pathToFileURL(repositoryPath("dist/test/support/shipped.js"));
  writeFileSync(join(directory, "app.mjs"), `import { kron } from "${library}";\n${source}\n`);
}

export function superviseRelease(source: string, options: readonly string[] = [], config: object = {}): Supervised {
  const directory = scratchDirectory();
  writeRelease(directory, source);
  writeFileSync(join(directory, "kron.config.json"), JSON.stringify(config));
  return Supervised.start("plain", options, { directory, cwd: directory, script: join(directory, "app.mjs") });
}
