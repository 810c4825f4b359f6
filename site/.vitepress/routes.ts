/** Which of the repository's files are on the site, and where. All paths are relative to the repository's root. */

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";

/** The absolute path of the repository. */
export const root = fileURLToPath(new URL("../..", import.meta.url));

/** Files that aren't pages, and are published as they are. */
export const downloads = ["LICENSE", "docs/grafana-dashboard.json", "docs/prometheus-alerts.yml"];

const renamed: Readonly<Record<string, string>> = {
  "site/index.md": "index.md",
  "docs/README.md": "contents.md",
  // Some static hosts redirect /reference/api to the directory with the same name.
  "docs/reference/api.md": "reference/api/index.md",
  "README.md": "overview.md",
  "bench/RESULTS.md": "benchmarks.md",
  "bench/TABLES.md": "benchmarks-in-full.md",
  LICENSE: "license.txt",
};

/** Where a file goes in the site. For example, `docs/reference/cron.md` becomes `reference/cron.md`. */
export function routeOf(path: string): string {
  return renamed[path] ?? path.replace(/^docs\//, "").toLowerCase();
}

/** Converts a link that works on GitHub, from the file `from`, to one that works on the site. */
export function resolveLink(href: string, from: string): string {
  if (/^(\w+:|#|\/)/.test(href)) return href;
  return href.replace(/^[^#]+/, (path) => `/${routeOf(posix.join(posix.dirname(from), path))}`);
}

/** Reads a text file. */
export function readSource(path: string): string {
  return readFileSync(join(root, path), "utf8");
}
