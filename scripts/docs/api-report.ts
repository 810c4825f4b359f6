/**
 * The API report: every declaration that the package ships, including the types that an export only refers to. They're
 * sorted and have no comments except `@experimental`, so the report only changes when the API does.
 */

import { readdirSync, readFileSync } from "node:fs";
import ts from "@typescript/typescript6";
import { blocks, code, fence } from "./markdown.ts";

const directory = "dist/types";
const printer = ts.createPrinter({ newLine: ts.NewLineKind.LineFeed });

/** Reads the declarations that `npm run build` bundled. */
export function apiReportPage(): string {
  const files = readdirSync(directory).filter((name) => name.endsWith(".d.cts"));

  return blocks(
    "# API report",
    "These are the package's type declarations, which [semantic versioning covers](../operations/upgrading.md#what-a-version-promises), " +
      "unless they're marked `@experimental`. " +
      "Compare this page between two releases to see what changed. To learn the API, read the [API reference](api.md).",
    ...files.sort().map(fileSection),
  );
}

function fileSection(name: string): string {
  const text = stripDocstrings(readFileSync(`${directory}/${name}`, "utf8"));
  const file = ts.createSourceFile(name, text, ts.ScriptTarget.Latest, true);
  const isEntry = name !== "types.d.cts";

  const exports = isEntry ? file.statements.filter(ts.isExportDeclaration).flatMap(exportLines).sort() : [];
  // The sort is stable, so a function's overloads keep their order.
  const declarations = file.statements
    .filter((statement) => !ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement))
    .sort((left, right) => nameOf(left).localeCompare(nameOf(right), "en"))
    .map((statement) => printer.printNode(ts.EmitHint.Unspecified, statement, file));

  const importPath = `kron-scheduler/${name}`.replace(/(\/index)?\.d\.cts$/, "");
  return blocks(
    `## ${isEntry ? code(importPath) : "Shared declarations"}`,
    fence("ts", [blocks(exports.join("\n"), ...declarations)]),
  );
}

function stripDocstrings(text: string): string {
  return text.replace(/\/\*\*.*?\*\//gs, (docstring) =>
    docstring.includes("@experimental") ? "/** @experimental */" : "",
  );
}

function exportLines({ exportClause, isTypeOnly }: ts.ExportDeclaration): string[] {
  if (exportClause === undefined || !ts.isNamedExports(exportClause)) throw new Error("Expected named exports");
  return exportClause.elements.map((element) => `export ${isTypeOnly ? "type " : ""}{ ${element.getText()} };`);
}

function nameOf(statement: ts.Statement): string {
  const declaration = ts.isVariableStatement(statement) ? statement.declarationList.declarations[0] : statement;
  return ts.getNameOfDeclaration(declaration as ts.Declaration)?.getText() ?? "";
}
