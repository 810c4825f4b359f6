/** What commands have printed as JSON, as a program in which each output is a value of the type that a page names for it. */

import * as assert from "uvu/assert";
import { parsedCommand } from "../bin/command-tree.ts";
import { KronBatch } from "../bin/kron-batch.ts";
import { tablesOf } from "./declarations.ts";

/** The types of a command's output, with `--json` and of a line with `--jsonl`; texts as TypeScript has them. */
export interface PrintedTypes {
  readonly json: string;
  readonly line: string | undefined;
}

/** By the path of the command, what the tables of a page say: `kron timer pause`, `resume` are two of them. */
export function typesOfCommands(path: string): Map<string, PrintedTypes> {
  const types = new Map<string, PrintedTypes>();
  for (const [commands = "", json = "", line = ""] of [...tablesOf(path).values()].flat()) {
    const names = [...commands.matchAll(/`([^`]+)`/g)].map(([, name = ""]) => name);
    const first = names[0] ?? "";
    if (!first.startsWith("kron ")) continue;
    const printed = { json: typeNames(json), line: typeNames(line) || undefined };
    for (const name of names) types.set(name === first ? name : first.replace(/\S+$/, name), printed);
  }
  return types;
}

/** `A`, or `B`: A | B. Words that are no types are options. */
function typeNames(cell: string): string {
  return [...cell.matchAll(/`([A-Z]\w+)`/g)].map(([, name]) => `json.${name}`).join(" | ");
}

/** Runs commands, and keeps what they print. */
export class JsonOutputs {
  readonly #types: ReadonlyMap<string, PrintedTypes>;
  readonly #printed: { readonly command: string; readonly type: string; readonly value: string }[] = [];
  readonly #seen = new Set<string>();
  readonly #batch = new KronBatch();

  constructor(types: ReadonlyMap<string, PrintedTypes>) {
    this.#types = types;
  }

  /** Runs `kron` with `args` and `--json`, and gives what it printed: one object, or the first of its lines. */
  async print(args: readonly string[], expectedCode = 0): Promise<Record<string, unknown>> {
    const [first] = await this.#run(["--json", ...args], expectedCode);
    assert.ok(first, `${args.join(" ")} printed nothing`);
    return first;
  }

  /** The same with `--jsonl`: gives all lines. */
  printLines(args: readonly string[], expectedCode = 0): Promise<Record<string, unknown>[]> {
    return this.#run(["--jsonl", ...args], expectedCode);
  }

  /** Runs a command that fails, and keeps the error that it prints. */
  async printFailure(args: readonly string[], expectedCode: number): Promise<void> {
    const { exitCode, stderr } = await this.#batch.run(["--json", ...args]);
    assert.is(exitCode, expectedCode, stderr);
    this.#printed.push({ command: `kron ${args.join(" ")}`, type: "json.Failure", value: stderr.trimEnd() });
  }

  /** Keeps what a command has printed otherwise. */
  keep(args: readonly string[], stdout: string): Record<string, unknown>[] {
    const command = parsedCommand(args);
    const types = this.#types.get(command);
    const isLines = args.includes("--jsonl");
    const type = (isLines ? types?.line : undefined) ?? types?.json;
    assert.ok(type, `the page has no type for ${args.join(" ")}`);
    const values = isLines || !stdout.startsWith("{\n") ? stdout.trimEnd().split("\n") : [stdout];
    return values.map((value) => {
      const parsed = JSON.parse(value) as Record<string, unknown>;
      assert.is(parsed.version, 1, args.join(" "));
      this.#printed.push({ command: `kron ${args.join(" ")}`, type, value: JSON.stringify(parsed) });
      this.#seen.add(`${command} ${type}`);
      return parsed;
    });
  }

  /** Nothing more will be run. */
  end(): void {
    this.#batch.end();
  }

  /** Commands, with the types that none of their outputs had. */
  unseen(): string[] {
    return [...this.#types].flatMap(([command, { json, line }]) =>
      [json, line]
        .filter((type) => type !== undefined && type !== "" && !this.#seen.has(`${command} ${type}`))
        .map((type) => `${command}: ${type}`),
    );
  }

  /** The program, an output a line behind the first; its types come from the module `types`. `commandAt` gives the command whose output is on a line of it. */
  program(types: string): { readonly text: string; readonly commandAt: (line: number) => string } {
    const lines = this.#printed.map(({ type, value }, at) => {
      // A line has the version besides, which documents have by themselves.
      return `export const output${at}: ${type} & { version: 1 } = ${value};`;
    });
    return {
      text: [`import type * as json from "${types}";`, ...lines].join("\n"),
      commandAt: (line) => this.#printed[line - 2]?.command ?? "",
    };
  }

  async #run(args: readonly string[], expectedCode: number): Promise<Record<string, unknown>[]> {
    const { exitCode, stdout, stderr } = await this.#batch.run(args);
    assert.is(exitCode, expectedCode, `${args.join(" ")}: ${stdout}${stderr}`);
    return stdout === "" ? [] : this.keep(args, stdout);
  }
}
