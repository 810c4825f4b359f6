/** Reads what the package exports from the declarations that ship with it. */

import { readFileSync } from "node:fs";
import { eventTypes } from "../../src/engine/events/event-types.ts";
import { repositoryPath } from "../tooling/source-files.ts";

/** One exported name. `members` are those of an interface or class, by name, with their types as they are declared. */
export interface Declaration {
  readonly kind: "class" | "function" | "const" | "interface" | "type";
  readonly name: string;
  /** The right side of a type, or the signature of a function; for others an empty string. */
  readonly text: string;
  readonly members: ReadonlyMap<string, string>;
}

const folder = "dist/types";
const read = (name: string): string => readFileSync(repositoryPath(`${folder}/${name}.d.cts`), "utf8");

/** All that an entry of the package exports, sorted by name; its default is one of them, too. */
export function exportsOf(entry: "index" | "client" | "testing"): Declaration[] {
  const text = read(entry);
  const lists = [...text.matchAll(/^export (?:type )?\{([^}]*)\}/gm)].map(([, names = ""]) => names.split(","));
  const names = lists.flat().map((name) => name.replace(/^\s*type /, "").trim());
  // What entries share is in a file of its own.
  const declared = `${text}\n${read("types")}`;
  return names
    .filter((name) => name !== "" && !name.endsWith(" as default"))
    .map((name) => readDeclaration(declared, name))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

function readDeclaration(text: string, name: string): Declaration {
  const found = new RegExp(`^(?:declare )?(class|function|const|interface|type) ${name}\\b(.*)`, "m").exec(text);
  if (found === null) throw new Error(`${folder} has no declaration of ${name}`);
  const [, word, first = ""] = found;
  const kind = word as Declaration["kind"];
  const body = text.slice(found.index).replace(/\/\*\*[\s\S]*?\*\//g, "");
  if (kind === "interface" || kind === "class") {
    const own = membersOf(body.slice(0, body.search(/^\}/m)));
    return { kind, name, text: "", members: new Map([...inheritedMembers(text, first), ...own]) };
  }
  const statement = body.slice(body.indexOf(first), body.search(/;$/m));
  return { kind, name, text: oneLine(statement.replace(/^\s*[=:]/, "")), members: new Map() };
}

/** Members of what a class extends, or of a `Base` in `Omit<Base, "one" | "other">` that has no section of its own. */
function inheritedMembers(text: string, heading: string): ReadonlyMap<string, string> {
  const found = /^ extends (\w+) (?:implements|\{)|extends Omit<(\w+), ([^>]*)>/.exec(heading);
  const base = found?.[1] ?? found?.[2] ?? "";
  if (found === null || !new RegExp(`^(?:declare )?(?:class|interface) ${base}\\b`, "m").test(text)) return new Map();
  const { kind, members } = readDeclaration(text, base);
  if (kind === "interface" && new RegExp(`^export type \\{[^}]*\\b${base}\\b`, "m").test(text)) return new Map();
  return new Map([...members].filter(([name]) => name !== "constructor" && !found[3]?.includes(`"${name}"`)));
}

/** Members stand at the depth of one indentation; what is deeper belongs to the one above. */
function membersOf(body: string): Map<string, string> {
  const members = new Map<string, string>();
  for (const part of body.split(/^ {4}(?=[\w#[])/m).slice(1)) {
    const found = /^(?:readonly |get )?(\[?[\w.]+\]?)(\??)([\s\S]*);\s*$/.exec(part.trimEnd());
    if (found === null || /^(#|private|protected)/.test(part)) continue;
    const [, name = "", optional = "", type = ""] = found;
    const text = part.startsWith("get ") ? oneLine(type.replace("()", "")) : oneLine(type.replace(/^:/, ""));
    // An option that is undefined counts as absent, which says nothing that the page need repeat.
    members.set(name, optional === "" ? text : text.replace(/ \| undefined$/, ""));
  }
  return members;
}

function oneLine(text: string): string {
  return text
    .replace(/\s+/g, " ")
    .replaceAll("ReturnType<ToDate>", "Date")
    .replace(/TypesOf<([^>]*)>/g, (_, names: string) => typesOf(names))
    .trim();
}

/** The types of the events with these names, as pages spell them out. */
function typesOf(names: string): string {
  const types = Object.entries(eventTypes).filter(([, name]) => names.includes(`"${name}"`));
  return types.map(([type]) => `"${type}"`).join(" | ");
}

/** The tables of a page by the heading above each, and their rows as cells. A heading is cut at its first blank. */
export function tablesOf(path: string): Map<string, string[][]> {
  const tables = new Map<string, string[][]>();
  let heading = "";
  for (const line of readFileSync(repositoryPath(path), "utf8").split("\n")) {
    heading = /^#+ `?([\w.]+)/.exec(line)?.[1] ?? heading;
    if (!line.startsWith("|") || /^\|[\s:|-]+\|$/.test(line)) continue;
    const cells = line.slice(1, -1).split(/(?<!\\)\|/);
    tables.set(heading, [...(tables.get(heading) ?? []), cells.map((cell) => cell.trim().replaceAll("\\|", "|"))]);
  }
  return tables;
}
