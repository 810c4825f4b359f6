/** The API reference: everything the entry points export, with its type and docstring. */

import ts from "@typescript/typescript6";
import { type Topic, topicOf, topics } from "./api-topics.ts";
import { blocks, code, fence, linkTo, rebaseLinks, table } from "./markdown.ts";
import { checker, docsOf, entryPoints, exportsOf, isOurs, resolveAlias } from "./source.ts";

const { Type, Function: FunctionFlag, Method, Variable, TypeAlias, Optional } = ts.SymbolFlags;

/** The entry points that export each public symbol. */
const importPaths = new Map<ts.Symbol, string[]>();
for (const [importPath, file] of Object.entries(entryPoints)) {
  for (const symbol of new Set(exportsOf(file).values())) {
    importPaths.set(symbol, [...(importPaths.get(symbol) ?? []), importPath]);
  }
}
const publicTypes = [...importPaths.keys()].filter(({ flags }) => flags & Type);
const publicNames = new Set(publicTypes.map(({ name }) => name));

/** Renders the index and a page for each topic, keyed by their paths in docs/reference/. */
export function apiPages(): Record<string, string> {
  const pages = topics.filter((topic) => exportsIn(topic).length > 0);
  const index = blocks(
    "# API reference",
    "Start with the [API overview](conventions.md) for imports, durations, and sizes. A `?` marks an optional property.",
    ...pages.flatMap((topic) => [
      `## [${topic.title}](${pathOf(topic)})`,
      topic.summary,
      exportsIn(topic)
        .map((symbol) => linkToExport(symbol, code(symbol.name)))
        .join(", "),
    ]),
  );

  return { "api.md": index, ...Object.fromEntries(pages.map((topic) => [pathOf(topic), renderTopic(topic)])) };
}

function renderTopic(topic: Topic): string {
  const text = blocks(
    `# API: ${topic.title}`,
    `${topic.summary} See the [index](api.md) for the rest of the API.`,
    ...exportsIn(topic).map(renderExport),
  );
  return rebaseLinks(text, pathOf(topic));
}

function exportsIn(topic: Topic): ts.Symbol[] {
  const { first = [] } = topic;
  const rank = ({ name }: ts.Symbol): number => (first.includes(name) ? first.indexOf(name) : first.length);

  return [...importPaths.keys()]
    .filter((symbol) => topicOfExport(symbol) === topic)
    .sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name, "en"));
}

function topicOfExport(symbol: ts.Symbol): Topic {
  return topicOf(symbol.name, importPaths.get(symbol) ?? []);
}

function pathOf({ slug }: Topic): string {
  return `api/${slug}.md`;
}

function linkToExport(symbol: ts.Symbol, label: string): string {
  return linkTo(headingOf(symbol), label, pathOf(topicOfExport(symbol)));
}

function linkToType(name: string, label: string = code(name)): string {
  const symbol = publicTypes.find((type) => type.name === name);
  return symbol === undefined ? label : linkToExport(symbol, label);
}

/** Anchors ignore case, so the constant `kron` needs a different heading from the class `Kron`. */
function headingOf({ flags, name }: ts.Symbol): string {
  if (flags & FunctionFlag) return `${name}()`;
  return flags & Variable ? `const ${name}` : name;
}

function renderExport(symbol: ts.Symbol): string {
  const paths = importPaths.get(symbol) ?? [];
  const origin = paths.includes("kron-scheduler") ? "" : `Exported by ${paths.map(code).join(" and ")}.`;
  return blocks(`## ${headingOf(symbol)}`, origin, renderDeclaration(symbol));
}

function renderDeclaration(symbol: ts.Symbol): string {
  const [node] = symbol.declarations ?? [];
  if (node === undefined) return "";
  if (ts.isClassDeclaration(node)) return renderClass(symbol, node);
  if (ts.isInterfaceDeclaration(node)) return renderInterface(symbol, node);
  if (ts.isTypeAliasDeclaration(node)) return renderAlias(symbol, node);
  if (ts.isFunctionDeclaration(node)) return renderCalls(symbol.name, callsOf(symbol));
  return blocks(renderCode([`const ${symbol.name}: ${typeOf(symbol)}`]), docsOf(symbol));
}

function renderClass(symbol: ts.Symbol, node: ts.ClassDeclaration): string {
  const constructors = checker.getTypeOfSymbol(symbol).getConstructSignatures();
  const statics = membersOf(checker.getTypeOfSymbol(symbol)).filter(({ flags }) => flags & Method);
  return blocks(
    docsOf(symbol),
    node.members.some(ts.isConstructorDeclaration) ? renderCalls(`new ${symbol.name}`, constructors) : "",
    renderMembers(symbol, statics, symbol.name),
    renderMembers(symbol, membersOf(checker.getDeclaredTypeOfSymbol(symbol))),
  );
}

/** Inherited properties are listed too, unless the base type has its own section. */
function renderInterface(symbol: ts.Symbol, node: ts.InterfaceDeclaration): string {
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  const bases = (node.heritageClauses?.[0]?.types ?? []).filter((base) => publicNames.has(base.expression.getText()));
  const inherited = new Set(bases.flatMap((base) => checker.getTypeAtLocation(base).getProperties()).map(nameOf));
  const isListed = (member: ts.Symbol): boolean =>
    !inherited.has(nameOf(member)) || member.declarations?.[0]?.parent === node;
  return blocks(
    docsOf(symbol),
    bases.length === 0 ? "" : `Extends ${bases.map((base) => linkToType(base.expression.getText())).join(" and ")}.`,
    renderCalls("", type.getCallSignatures()),
    renderMembers(symbol, membersOf(type).filter(isListed)),
  );
}

/**
 * A union of objects is listed one variant at a time. The definition of a computed or deeply nested type is unreadable,
 * so only the names of its members are shown.
 */
function renderAlias(symbol: ts.Symbol, node: ts.TypeAliasDeclaration): string {
  const head = `type ${symbol.name}${typeParametersOf(node)} =`;
  if (ts.isUnionTypeNode(node.type) && node.type.types.filter(ts.isTypeLiteralNode).length > 1)
    return blocks(docsOf(symbol), renderCode([head, ...variantLinesOf(node.type)]));
  const definition = textOf(node.type);
  const declaration = `${head} ${definition}`;
  if (!/\b(keyof|infer|extends|typeof)\b|\{.*\{/.test(definition))
    return blocks(docsOf(symbol), renderCode([declaration]));
  const names = membersOf(checker.getDeclaredTypeOfSymbol(symbol)).map((member) => code(nameOf(member)));
  return blocks(docsOf(symbol), names.length > 1 ? `Members: ${names.join(", ")}` : "");
}

/** The variants as written in the source, with their docstrings but without implementation comments. */
function variantLinesOf(union: ts.UnionTypeNode): string[] {
  const leadingComments = union.getFullText().slice(0, union.getLeadingTriviaWidth());
  const lines = (leadingComments + expand(union)).replace(/\breadonly (?=[\w$]+\??:)/g, "").split("\n");
  return lines.filter((line) => !/^\s*(\/\/|$)/.test(line));
}

/** Documented methods get a heading each. All other members share a table. */
function renderMembers(owner: ts.Symbol, members: readonly ts.Symbol[], receiver?: string): string {
  const methods = members.filter((member) => member.flags & Method && docsOf(member) !== "");
  const instance = receiver ?? owner.name.replace(/^./, (letter) => letter.toLowerCase());
  const headingFor = (method: ts.Symbol): string => `${instance}.${nameOf(method)}()`.replace(".[", "[");
  const links = methods.map((method) => linkTo(headingFor(method), code(nameOf(method))));
  return blocks(
    renderProperties(members.filter((member) => !methods.includes(member))),
    links.length > 4 ? `**Methods:** ${links.join(", ")}` : "",
    ...methods.flatMap((method) => [`### ${code(headingFor(method))}`, renderCalls(nameOf(method), callsOf(method))]),
  );
}

/** All overloads in one code block, followed by their distinct docstrings. */
function renderCalls(name: string, signatures: readonly ts.Signature[]): string {
  const docs = blocks(...new Set(signatures.map(docsOf)));
  return blocks(renderCode(signatures.map((signature) => formatSignature(name, signature))), docs);
}

/** A code block can't contain links, so the types it mentions are linked below it. */
function renderCode(lines: readonly string[]): string {
  const declared = /^(?:type |new )?(\w+)/.exec(lines[0] ?? "")?.[1];
  const links = publicNamesIn(lines.join("\n"))
    .filter((name) => name !== declared)
    .map((name) => linkToType(name));
  return blocks(fence("ts", lines), links.length === 0 ? "" : `Types: ${links.join(", ")}`);
}

function renderProperties(properties: readonly ts.Symbol[]): string {
  const rows = properties.map((property) => {
    const type = typeOf(property);
    const target = publicNamesIn(type).at(-1);
    const name = nameOf(property) + (property.flags & Optional ? "?" : "");
    return [code(name), target === undefined ? code(type) : linkToType(target, code(type)), docsOf(property)];
  });
  return table(["Property", "Type", "Description"], rows);
}

function publicNamesIn(text: string): string[] {
  return [...new Set(text.match(/(?<!")\b[A-Z]\w+/g))].filter((name) => publicNames.has(name));
}

/** Public members, without those inherited from Node.js classes such as `EventEmitter`. */
function membersOf(type: ts.Type): ts.Symbol[] {
  return type.getProperties().filter(({ name, declarations: [node] = [] }) => {
    if (node === undefined) return true;
    const isHidden = ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier;
    return isOurs(node) && !isHidden && !name.startsWith("#");
  });
}

function nameOf(member: ts.Symbol): string {
  return checker.symbolToString(member);
}

function callsOf(symbol: ts.Symbol): readonly ts.Signature[] {
  return checker.getNonNullableType(checker.getTypeOfSymbol(symbol)).getCallSignatures();
}

/** The type as written in the source, because the checker's version loses aliases such as `DurationInput`. */
function typeOf(member: ts.Symbol): string {
  const [signature] = member.flags & Method ? callsOf(member) : [];
  if (signature !== undefined) return formatSignature("", signature, Infinity);
  const written = (member.declarations?.[0] as ts.PropertySignature | undefined)?.type;
  const text = written ? textOf(written) : formatInferredType(checker.getTypeOfSymbol(member));
  return member.flags & Optional ? text.replace(/ \| undefined$/, "") : text;
}

function formatSignature(name: string, signature: ts.Signature, maxWidth = 100): string {
  const node = signature.getDeclaration();
  const parameters = node.parameters.map((parameter) => {
    const prefix = parameter.dotDotDotToken ? "..." : "";
    const label = ts.isIdentifier(parameter.name) ? parameter.name.text : "options";
    const type = parameter.type ? textOf(parameter.type) : formatInferredType(checker.getTypeAtLocation(parameter));
    return `${prefix}${label}${checker.isOptionalParameter(parameter) ? "?" : ""}: ${type}`;
  });
  const head = name + typeParametersOf(node);
  const returns = node.type ? textOf(node.type) : formatInferredType(signature.getReturnType());
  const tail = ts.isConstructorDeclaration(node) ? "" : `: ${returns}`;
  const oneLine = `${head}(${parameters.join(", ")})${tail}`;
  return oneLine.length <= maxWidth
    ? oneLine
    : `${head}(\n${parameters.map((parameter) => `  ${parameter},\n`).join("")})${tail}`;
}

function typeParametersOf({
  typeParameters = [],
}: {
  readonly typeParameters?: readonly ts.Node[] | undefined;
}): string {
  return typeParameters.length === 0 ? "" : `<${typeParameters.map(textOf).join(", ")}>`;
}

/** Source text on one line, without comments. Private names for simple unions are replaced by their values. */
function textOf(node: ts.Node): string {
  return expand(node)
    .replace(/\/\*\*.*?\*\/|\/\/[^\n]*|\breadonly (?=\w+\??:)/gs, "")
    .replace(/\s+/g, " ")
    .replace(/(?<=^|[(<,]) ?\| /g, " ") // The leading bar of a union that spanned several lines.
    .replace(/(?<=[(<]) |,? (?=[)>])|;(?= })/g, "") // Line breaks and trailing separators inside brackets.
    .replace(/(\?: [^;{}]+?) \| undefined/g, "$1")
    .trim();
}

function expand(node: ts.Node): string {
  if (isPrivateName(node)) {
    const type = checker.getTypeAtLocation(node);
    if (isSimple(type))
      return type.isUnion() && ts.isArrayTypeNode(node.parent)
        ? `(${formatInferredType(type)})`
        : formatInferredType(type);
  }
  let text = "";
  let position = node.getStart();
  const source = node.getSourceFile().text;
  node.forEachChild((child) => {
    text += source.slice(position, child.getStart()) + expand(child);
    position = child.end;
  });
  return text + source.slice(position, node.end);
}

function isPrivateName(node: ts.Node): boolean {
  if (!ts.isTypeReferenceNode(node)) return ts.isIndexedAccessTypeNode(node);
  const symbol = checker.getSymbolAtLocation(node.typeName);
  return symbol !== undefined && (resolveAlias(symbol).flags & TypeAlias) !== 0 && !publicNames.has(symbol.name);
}

/** Whether a type consists only of primitives, literals and `Date`. */
function isSimple(type: ts.Type): boolean {
  const { StringLike, NumberLike, BooleanLike, Null, Undefined } = ts.TypeFlags;
  if (type.isUnion()) return type.types.every(isSimple);
  return (
    (type.flags & (StringLike | NumberLike | BooleanLike | Null | Undefined)) !== 0 || type.symbol?.name === "Date"
  );
}

function formatInferredType(type: ts.Type): string {
  return checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.InTypeAlias);
}
