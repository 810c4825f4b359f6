/** The HTTP routes and socket methods, from the operations table. */

import type { Operation } from "../../src/contract/operations/operation.ts";
import { methodNames, operations } from "../../src/contract/operations.ts";
import type { JsonSchema } from "../../src/contract/schemas/schema.ts";
import { blocks, code, list, resolvePageLinks, sentence, table } from "./markdown.ts";

/** Each route goes in the first section that matches the name of its operation. */
const routeSections = { Timers: /^(timer|job)\./, Runs: /^run\./, Workers: /^worker\./, Server: /./ };

/** Renders the page of HTTP routes. */
export function routesPage(): string {
  const sectionOf = (name: string) => Object.entries(routeSections).find(([, pattern]) => pattern.test(name))?.[0];
  const rowsOf = (section: string): string[][] =>
    Object.entries<Operation>(operations).flatMap(([name, { http, role, summary }]) =>
      http !== undefined && sectionOf(name) === section ? [[code(http), role, sentence(summary)]] : [],
    );
  return blocks(
    "# HTTP routes",
    "[The HTTP API](http-api.md) covers authentication, paging and errors. `GET /v1/openapi.json` describes every parameter and response.",
    ...Object.keys(routeSections).flatMap((title) => [
      `## ${title}`,
      table(["Route", "Required role", "Description"], rowsOf(title)),
    ]),
  );
}

/** Renders the page of socket methods. */
export function methodsPage(): string {
  return blocks(
    "# Socket methods",
    "See [the IPC protocol](../internals/ipc-protocol.md#methods) for the conventions that all methods share.",
    ...methodNames.map((name) => resolvePageLinks(renderMethod(name, operations[name]))),
  );
}

function renderMethod(name: string, { summary, kind, input, output }: Operation): string {
  const parameters = Object.entries(input?.json.properties ?? {}).map(([parameter, { description }]) =>
    description === undefined ? code(parameter) : `${code(parameter)}: ${sentence(String(description))}`,
  );
  return blocks(
    `## ${name}`,
    sentence(summary),
    list(parameters),
    output === undefined ? "" : `**${kind === "stream" ? "Streams" : "Returns"}:** ${shapeOf(output.json)}`,
  );
}

function shapeOf({ description, properties }: JsonSchema): string {
  return properties === undefined ? String(description) : code(`{ ${Object.keys(properties as object).join(", ")} }`);
}
