/** Reads and writes `NODE_OPTIONS`, in which spaces separate words, except within double quotes. */

import { createRequire } from "node:module";
import { isAbsolute, join } from "node:path";
import { pathToFileURL } from "node:url";
import { ignoreErrors } from "../../primitives/errors.ts";

const preloadPattern = /^(-r|--(?:require|import|loader|experimental[-_]loader))(?:=(.*))?$/s;
/** Under Yarn's Plug'n'Play, nothing resolves without these. */
const yarnLoaderPattern = /\.pnp\.(c?js|loader\.mjs)$/;

/** Within quotes, a backslash escapes the next character. */
export function splitNodeOptions(text = ""): string[] {
  const words = text.match(/(?:"(?:\\.|[^"\\])*"|[^ "])+/gs) ?? [];
  return words.map((word) =>
    word.replace(/"((?:\\.|[^"\\])*)"/gs, (_, quoted: string) => quoted.replace(/\\(.)/gs, "$1")),
  );
}

export function joinNodeOptions(words: readonly string[]): string {
  return words.map((word) => (/[ "]/.test(word) ? `"${word.replace(/["\\]/g, "\\$&")}"` : word)).join(" ");
}

/**
 * Returns the environment for a thread or process that runs none of the app's code. A preloaded timer would keep it from
 * exiting, and a preloaded server would crash it, since the app has the port. Nor should it wait for a debugger.
 */
export function withoutPreloads(variables: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  if (variables.NODE_OPTIONS === undefined) return { ...variables };

  const kept: string[] = [];
  const words = splitNodeOptions(variables.NODE_OPTIONS).values();
  for (const word of words) {
    const [, flag, inlineSpecifier] = preloadPattern.exec(word) ?? [];
    if (flag === undefined) {
      if (!/^--inspect(-brk|-wait)?(=|$)/.test(word)) kept.push(word);
      continue;
    }

    const specifier = inlineSpecifier ?? words.next().value ?? "";
    if (yarnLoaderPattern.test(specifier)) kept.push(flag, specifier);
  }
  return { ...variables, NODE_OPTIONS: joinNodeOptions(kept) };
}

/** Returns `variables` with a `NODE_OPTIONS` that means the same in another working directory as in this one. */
export function withAbsolutePreloads(variables: Record<string, string>): Record<string, string> {
  const { NODE_OPTIONS: text } = variables;
  // A deploy may have deleted the working directory.
  const resolved = text ? ignoreErrors(() => resolvePreloads(text, process.cwd())) : undefined;
  return resolved === undefined ? variables : { ...variables, NODE_OPTIONS: resolved };
}

/** Makes the preloaded modules in `text` absolute. Leaves those that can't be found from `directory` as they are. */
export function resolvePreloads(text: string, directory: string): string {
  const { resolve } = createRequire(join(directory, "index.js"));
  const toAbsolute = (flag: string, specifier: string): string => {
    const path = isAbsolute(specifier) ? undefined : ignoreErrors(() => resolve(specifier));
    // A built-in module resolves to its name.
    if (path === undefined || !isAbsolute(path)) return specifier;
    return flag === "-r" || flag === "--require" ? path : pathToFileURL(path).href;
  };

  const words = splitNodeOptions(text);
  const resolved = words.map((word, at) => {
    const [, flag, specifier] = preloadPattern.exec(word) ?? [];
    if (flag !== undefined && specifier !== undefined) return `${flag}=${toAbsolute(flag, specifier)}`;

    const [, previousFlag, previousSpecifier] = preloadPattern.exec(words[at - 1] ?? "") ?? [];
    return previousFlag !== undefined && previousSpecifier === undefined ? toAbsolute(previousFlag, word) : word;
  });
  return resolved.every((word, at) => word === words[at]) ? text : joinNodeOptions(resolved);
}
