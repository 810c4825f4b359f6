/**
 * Collects the CLI's JSON output and turns it into a TypeScript program that assigns each output to its documented
 * type.
 */

import * as assert from "uvu/assert";
import { resolveCommand } from "../bin/command-tree.ts";
import { KronBatch } from "../bin/kron-batch.ts";
import { tablesOf } from "./declarations.ts";

/** The TypeScript types of a command's `--json` output and of each of its `--jsonl` lines. */
export interface OutputTypes {
  readonly json: string;
  readonly line: string | undefined;
}

/**
 * Reads the documented types from a page's tables, keyed by command. A cell like "`kron timer pause`, `resume`" names
 * two commands.
 */
export function typesOfCommands(path: string): Map<string, OutputTypes> {
  const types = new Map<string, OutputTypes>();
  for (const [commands = "", json = "", line = ""] of [...tablesOf(path).values()].flat()) {
    const names = [...commands.matchAll(/`([^`]+)`/g)].map(([, name = ""]) => name);
    const first = names[0] ?? "";
    if (!first.startsWith("kron ")) continue;
    const printed = { json: typeNames(json), line: typeNames(line) || undefined };
    for (const name of names) types.set(name === first ? name : first.replace(/\S+$/, name), printed);
  }
  return types;
}

/** Converts "`A`, or `B`" to a union type. Code spans that aren't capitalized are options, and are ignored. */
function typeNames(cell: string): string {
  return [...cell.matchAll(/`([A-Z]\w+)`/g)].map(([, name]) => `json.${name}`).join(" | ");
}

/** Runs commands and records their output. */
export class JsonOutputs {
  readonly #types: ReadonlyMap<string, OutputTypes>;
  readonly #outputs: { readonly command: string; readonly type: string; readonly value: string }[] = [];
  readonly #seen = new Set<string>();
  readonly #batch = new KronBatch();

  constructor(types: ReadonlyMap<string, OutputTypes>) {
    this.#types = types;
  }

  /** Runs `kron --json` with `args`. Returns the object it printed, or the first line if it printed JSON Lines. */
  async print(args: readonly string[], expectedCode = 0): Promise<Record<string, unknown>> {
    const [first] = await this.#run(["--json", ...args], expectedCode);
    assert.ok(first, `${args.join(" ")} printed nothing`);
    return first;
  }

  /** Runs `kron --jsonl` with `args` and returns every line. */
  printLines(args: readonly string[], expectedCode = 0): Promise<Record<string, unknown>[]> {
    return this.#run(["--jsonl", ...args], expectedCode);
  }

  /** Runs a command that's expected to fail, and records its error output. */
  async printFailure(args: readonly string[], expectedCode: number): Promise<void> {
    const { exitCode, stderr } = await this.#batch.run(["--json", ...args]);
    assert.is(exitCode, expectedCode, stderr);
    this.#outputs.push({ command: `kron ${args.join(" ")}`, type: "json.Failure", value: stderr.trimEnd() });
  }

  /** Parses and records a command's output. Call it directly for commands that were run some other way. */
  record(args: readonly string[], stdout: string): Record<string, unknown>[] {
    const command = resolveCommand(args);
    const types = this.#types.get(command);
    const isLines = args.includes("--jsonl");
    const type = (isLines ? types?.line : undefined) ?? types?.json;
    assert.ok(type, `No documented type for ${args.join(" ")}`);
    const values = isLines || !stdout.startsWith("{\n") ? stdout.trimEnd().split("\n") : [stdout];
    return values.map((value) => {
      const parsed = JSON.parse(value) as Record<string, unknown>;
      assert.is(parsed.version, 1, args.join(" "));
      this.#outputs.push({ command: `kron ${args.join(" ")}`, type, value: JSON.stringify(parsed) });
      this.#seen.add(`${command} ${type}`);
      return parsed;
    });
  }

  /** Call after the last command. */
  end(): void {
    this.#batch.end();
  }

  /** Returns the documented command and type pairs for which no output was recorded. */
  unseen(): string[] {
    return [...this.#types].flatMap(([command, { json, line }]) =>
      [json, line]
        .filter((type) => type !== undefined && type !== "" && !this.#seen.has(`${command} ${type}`))
        .map((type) => `${command}: ${type}`),
    );
  }

  /**
   * Returns the program: an import of the module `types`, then one output per line. `commandAt` maps a line number back
   * to its command.
   */
  program(types: string): { readonly text: string; readonly commandAt: (line: number) => string } {
    const lines = this.#outputs.map(({ type, value }, index) => {
      // JSON Lines items also have a `version`, which only the types of whole documents declare.
      return `export const output${index}: ${type} & { version: 1 } = ${value};`;
    });
    return {
      text: [`import type * as json from "${types}";`, ...lines].join("\n"),
      commandAt: (line) => this.#outputs[line - 2]?.command ?? "",
    };
  }

  async #run(args: readonly string[], expectedCode: number): Promise<Record<string, unknown>[]> {
    const { exitCode, stdout, stderr } = await this.#batch.run(args);
    assert.is(exitCode, expectedCode, `${args.join(" ")}: ${stdout}${stderr}`);
    return stdout === "" ? [] : this.record(args, stdout);
  }
}
