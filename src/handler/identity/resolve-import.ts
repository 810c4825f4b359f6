/**
 * Finds the files that a specifier may stand for. Node.js can only resolve another file's specifier as `require` would, and
 * a package may have other files for `import`, or for a custom condition. So we take its files for every condition.
 */

import { existsSync, readFileSync, realpathSync } from "node:fs";
import nodeModule from "node:module";
import { dirname, isAbsolute, join } from "node:path";
import { ignoreErrors } from "../../primitives/errors.ts";
import { describeFile } from "./file-owners.ts";

/** Resolving takes most of a fingerprint's time, and the files in a directory share many of their imports. */
const resolved = new Map<string, readonly string[] | undefined>();

/** Returns the app's own files, so none for a dependency. Returns undefined if it finds nothing at all. */
export function resolveImport(specifier: string, importer: string): readonly string[] | undefined {
  return resolved.getOrInsertComputed(`${dirname(importer)}\0${specifier}`, () => findFiles(specifier, importer));
}

function findFiles(specifier: string, importer: string): string[] | undefined {
  if (nodeModule.isBuiltin(specifier) || /^(bun|npm|jsr):/.test(specifier)) return [];

  const name = ignoreErrors(() => describeFile(specifier).path) ?? specifier;
  const isPath = name.startsWith(".") || isAbsolute(name);
  const mapped = isPath ? [] : (ignoreErrors(() => mappedFilesOf(name, importer)) ?? []);
  const files = [...requiredFileOf(name, importer), ...mapped];
  return files.length === 0 ? undefined : files.filter((file) => describeFile(file).owner === "app");
}

/** TypeScript imports a file by the name that it will be compiled to, or without an extension. */
function requiredFileOf(name: string, importer: string): string[] {
  const { resolve } = nodeModule.createRequire(importer);
  for (const each of [name, name.replace(/js(x?)$/, "ts$1"), `${name}.ts`, `${name}.tsx`, `${name}/index.ts`]) {
    const file = ignoreErrors(() => resolve(each));
    if (file !== undefined) return [file];
  }
  return [];
}

/** Looks a specifier up in its package's `exports`, or in the importer's `imports`. */
function mappedFilesOf(specifier: string, importer: string): string[] {
  const isPrivate = specifier.startsWith("#");
  const [packageName = ""] = /^(?:@[^/]+\/)?[^/]+/.exec(specifier) ?? [];
  const manifest = realpathSync(nodeModule.findPackageJSON(isPrivate ? importer : packageName, importer) ?? "");
  if (!isPrivate && describeFile(manifest).owner !== "app") return [manifest];

  const { exports, imports } = JSON.parse(readFileSync(manifest, "utf8"));
  const hasSubpaths = Object.keys(Object(exports)).some((key) => key.startsWith("."));
  const targets = isPrivate
    ? targetsOf(imports, specifier)
    : targetsOf(hasSubpaths ? exports : { ".": exports }, `.${specifier.slice(packageName.length)}`);

  return targets.flatMap((target) => {
    // An entry in `imports` can name another package.
    if (!target.startsWith(".")) return [...requiredFileOf(target, manifest), ...mappedFilesOf(target, manifest)];

    const file = join(dirname(manifest), target);
    return existsSync(file) ? realpathSync(file) : [];
  });
}

/** Returns the targets of every key that matches, which may have one `*`. */
function targetsOf(map: unknown, subpath: string): string[] {
  return Object.entries(Object(map)).flatMap(([key, value]) => {
    const [prefix = "", suffix] = key.split("*");
    if (suffix === undefined) return key === subpath ? leavesOf(value) : [];
    if (!subpath.startsWith(prefix) || !subpath.endsWith(suffix)) return [];

    const matched = subpath.slice(prefix.length, subpath.length - suffix.length);
    return leavesOf(value).map((target) => target.split("*").join(matched));
  });
}

/** Declarations never run, so the `types` condition is left out. */
function leavesOf(conditions: unknown): string[] {
  if (typeof conditions === "string") return [conditions];
  return Object.entries(Object(conditions)).flatMap(([name, value]) => (name === "types" ? [] : leavesOf(value)));
}
