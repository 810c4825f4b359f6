/** Lists and reads the repository's files, for checks over the source. */

import { readdirSync, readFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";

const ignoredDirectories = new Set(["node_modules", "dist", "coverage", ".git", ".kron", ".bench", ".next"]);

/** A text file in the repository. `path` is relative to the root and uses forward slashes. */
export interface SourceFile {
  readonly path: string;
  readonly text: string;
}

/** Returns the repository's text files, sorted by path. Skips dependencies and build and coverage output. */
export function repositoryFiles(): SourceFile[] {
  return listFiles("")
    .filter((path) => !path.endsWith(".tgz"))
    .map((path) => ({ path, text: readFileSync(repositoryPath(path), "utf8") }))
    .filter(({ text }) => !text.includes("\0"))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
}

function listFiles(directory: string): string[] {
  return readdirSync(repositoryPath(directory), { withFileTypes: true }).flatMap((entry) => {
    if (ignoredDirectories.has(entry.name)) return [];
    const path = directory === "" ? entry.name : `${directory}/${entry.name}`;
    if (entry.isDirectory()) return listFiles(path);
    return entry.isFile() ? [path] : [];
  });
}

/**
 * Returns the specifiers of all static imports, dynamic imports, and re-exports in `text`. Ignores `from` in prose and
 * SQL.
 */
export function importedModules(text: string): string[] {
  const pattern = /(?:^|[\s;}])(?:from|import)\s*\(?\s*(["'])([\w@./:-]+)\1/g;
  return [...text.matchAll(pattern)].flatMap((match) => match[2] ?? []);
}
