/** Regenerates the golden screens and screenshots, and prints the diff. Run `node dist/test/tui/regenerate.js`. */

import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { renderScreenshot, screenshotPath, screenshots } from "./picture.ts";
import { goldenPath, screens, screenText, sizes } from "./screens.ts";

for (const name of Object.keys(screens)) {
  for (const [columns, rows] of sizes) writeFileSync(goldenPath(name, columns, rows), screenText(name, columns, rows));
}
for (const { screen, columns, rows, path } of screenshots)
  writeFileSync(screenshotPath(path), renderScreenshot(screen, columns, rows));
spawnSync("git", ["--no-pager", "diff", "--", "test/golden/tui"], { cwd: repositoryPath("."), stdio: "inherit" });
const changed = ["status", "--short", "--", "test/golden/tui", "docs/images"];
spawnSync("git", changed, { cwd: repositoryPath("."), stdio: "inherit" });
