/** Reads types and docstrings from the source code. It uses TypeScript 6, because TypeScript 7 has no compiler API. */

import { resolve } from "node:path";
import ts from "@typescript/typescript6";
import { blocks, resolvePageLinks } from "./markdown.ts";

/** The package's entry points, by import path. */
export const entryPoints = {
  "kron-scheduler": "src/index.ts",
  "kron-scheduler/client": "src/client.ts",
  "kron-scheduler/testing": "src/testing.ts",
  "kron-scheduler/ui": "src/ui.ts",
  "kron-scheduler/nestjs": "src/nestjs.ts",
} as const;

const experimentalLabel = "**[Experimental](docs/operations/upgrading.md#experimental-features).**";

const { config } = ts.readConfigFile("tsconfig.json", ts.sys.readFile);
const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, ".");
// Without stable ordering, an unrelated edit can reorder the members of a union.
const program = ts.createProgram([...Object.values(entryPoints), "bin/exit-codes.ts"], {
  ...options,
  stableTypeOrdering: true,
});

/** The type checker for the entry points and everything they import. */
export const checker: ts.TypeChecker = program.getTypeChecker();

/** A file's exports, by name. */
export function exportsOf(path: string): Map<string, ts.Symbol> {
  const file = program.getSourceFile(resolve(path));
  const module = file && checker.getSymbolAtLocation(file);
  if (module === undefined) throw new Error(`Cannot read ${path}`);
  return new Map(checker.getExportsOfModule(module).map((symbol) => [symbol.name, resolveAlias(symbol)]));
}

/** Follows imports and re-exports to the original symbol. */
export function resolveAlias(symbol: ts.Symbol): ts.Symbol {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

/** Whether a node belongs to Kron rather than to Node.js or a dependency. */
export function isOurs(node: ts.Node): boolean {
  return !node.getSourceFile().fileName.includes("/node_modules/");
}

/** The docstring of each property of an exported constant, such as `ERROR_CODES`. */
export function propertyDocs(constant: string): Map<string, string> {
  const files = program.getSourceFiles().filter((file) => isOurs(file) && file.text.includes(`const ${constant}`));
  const symbol = files.map((file) => exportsOf(file.fileName).get(constant)).find((found) => found !== undefined);
  if (symbol === undefined) throw new Error(`Cannot find ${constant}`);
  const properties = checker.getTypeOfSymbol(symbol).getProperties();
  return new Map(properties.map((property) => [property.name, docsOf(property)]));
}

/** A docstring as Markdown, including its `@default`, `@experimental`, `@throws` and `@example` tags. */
export function docsOf(documented: ts.Symbol | ts.Signature): string {
  const tags = (name: string): string[] =>
    documented
      .getJsDocTags(checker)
      .filter((tag) => tag.name === name)
      .map((tag) => ts.displayPartsToString(tag.text));
  const description = ts.displayPartsToString(documented.getDocumentationComment(checker));
  const markdown = blocks(
    [description, ...tags("default").map((value) => `Default: ${value}.`)].join(" ").trim(),
    ...tags("experimental").map((scope) => `${experimentalLabel} ${scope}`.trim()),
    ...tags("throws").map((errors) => `**Errors:** ${errors}`),
    ...tags("example"),
  );
  return resolvePageLinks(markdown);
}
