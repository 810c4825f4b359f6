/** `npm run freeze -- <version>`: writes this build's data to test/golden/releases/<version>, for later versions to open. */

import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { freezeDirectoryBacklogs, freezeStoreBacklog } from "./freeze-backlog.ts";
import { freezeDirectories, freezeStores } from "./freeze-data.ts";
import { releasesPath } from "./frozen-files.ts";

const version = process.argv[2] ?? "";
if (!/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
  throw new Error(`Expected the upcoming version, such as 1.0.0, got "${version}"`);
const datedHeading = new RegExp(`^## ${version} - \\d`, "m");
if (datedHeading.test(readFileSync(repositoryPath("CHANGELOG.md"), "utf8")))
  throw new Error(`${version} has been released, so its data must not change`);
const target = join(releasesPath, version);
rmSync(target, { recursive: true, force: true });
mkdirSync(target, { recursive: true });

for (const freeze of [freezeDirectories, freezeStores, freezeDirectoryBacklogs, freezeStoreBacklog])
  await freeze(target);
console.log(`Wrote ${target}`);
