/** A command of `kron`: its options, its help with examples, and its function, which is loaded when it is called. */

import { Command, Option } from "commander";
import { didYouMean } from "../src/primitives/suggest.ts";
import { type CommandContext, makeContext, namesNoPlace, type SharedOptions } from "./context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "./exit-codes.ts";
import { OutputClosed } from "./format/output.ts";
import { shortened } from "./format/printable.ts";

/** An example: a command line, and its effect. */
export interface Example {
  readonly line: string;
  readonly does: string;
}

/** The function of a command. It gets the arguments, and then the options. Without an exit code it has succeeded. */
export type Work = (context: CommandContext, ...given: never[]) => Promise<ExitCodeValue> | Promise<void>;

type Words = readonly string[];
type Parse = (text: string, option: Option, before?: Words) => string | Words;

const gathered = (text: string, before: readonly string[] = []): readonly string[] => [...before, text];

/** A command of the program, or the program itself. */
export class KronCommand extends Command {
  /** Paragraphs after the options in the help. */
  readonly notes: string[] = [];
  readonly #examples: Example[] = [];
  readonly #hiddenAliases: string[] = [];
  #findsService = true;
  #acceptsStore = true;

  override createCommand(name?: string): KronCommand {
    return new KronCommand(name);
  }

  /** `kron timer add`. */
  get path(): string {
    return this.parent instanceof KronCommand ? `${this.parent.path} ${this.name()}` : this.name();
  }

  /** Its examples. A group of commands without its own has the first ones of its first two commands. */
  get examples(): readonly Example[] {
    if (this.#examples.length > 0) return this.#examples;
    return this.commands.slice(0, 2).flatMap((one) => (one as KronCommand).examples.slice(0, 1));
  }

  /** Its name, and the aliases that help and hints show. */
  get shownNames(): string[] {
    return [this.name(), ...this.aliases().filter((alias) => !this.#hiddenAliases.includes(alias))];
  }

  /** Accepts `alias` in place of its name. Help and hints do not show it. */
  hiddenAlias(alias: string): this {
    this.#hiddenAliases.push(alias);
    return this.alias(alias);
  }

  example(line: string, does: string): this {
    this.#examples.push({ line, does });
    return this;
  }

  note(text: string): this {
    this.notes.push(text);
    return this;
  }

  /** Keeps the default data directory, even if a service is installed: the command starts a runtime, or uses no directory. */
  withoutService(): this {
    this.#findsService = false;
    return this;
  }

  /** Makes the command, or every command in the group, reject `--store`. */
  withoutStore(): this {
    this.#acceptsStore = false;
    return this;
  }

  /** Adds an option with one of `words` as its value, in upper or lower case. */
  choice(flags: string, description: string, words: readonly string[]): this {
    return this.#withWords(flags, description, words, (text, option) => known(option, text, words));
  }

  /** Adds an option with one or several of `words` as its value, separated by commas. */
  choices(flags: string, description: string, words: readonly string[]): this {
    return this.#withWords(flags, description, words, (text, option) =>
      text.split(",").map((word) => known(option, word, words)),
    );
  }

  /** Adds an option whose value is checked later. Help and completion show `words`. */
  hinted(flags: string, description: string, words: readonly string[]): this {
    return this.#withWords(flags, description, words, (text) => text);
  }

  /** Adds an option that can be given several times. */
  repeated(flags: string, description: string, words?: readonly string[]): this {
    if (words === undefined) return this.option(flags, description, gathered);
    return this.#withWords(flags, description, words, (text, _option, before) => gathered(text, before));
  }

  /** Accepts `other` for the option `own`, as scripts for Kron for Python or for cron have it. Help does not show it. */
  alsoAs(other: string, own: string): this {
    const option = new Option(`${other} <value>`, `the same as ${own}`).hideHelp();
    const name = new Option(own).attributeName();
    return this.addOption(option).on(`option:${option.name()}`, (value: string) => {
      this.setOptionValueWithSource(name, value, "cli");
    });
  }

  /**
   * Makes the command call the function `name` of a module, with `first` before the arguments. The options include those of all commands.
   */
  does<Name extends string>(
    load: () => Promise<{ readonly [Key in Name]: Work }>,
    name: Name,
    ...first: readonly unknown[]
  ): this {
    return this.action(async (...given: unknown[]) => {
      // After the arguments come the options of this command only, and the command.
      const all = [...first, ...given.slice(0, -2), this.optsWithGlobals()];
      // The parser has already checked the arguments.
      await this.#run(async (context) => (await load())[name](context, ...(all as never[])));
    });
  }

  #withWords(flags: string, description: string, words: readonly string[], parse: Parse): this {
    const option = new Option(flags, description);
    option.argChoices = [...words];
    return this.addOption(
      option.argParser<string | Words | undefined>((text, before) => parse(text, option, before as Words | undefined)),
    );
  }

  /** Notes for durations such as `--every 60`. They are milliseconds, as in the API, but the user may mean seconds. */
  #unitNotes(): string[] {
    return this.options.flatMap((option) => {
      const text = String(this.getOptionValue(option.attributeName()));
      if (!option.flags.endsWith("<duration>") || !/^[1-9]\d{0,2}$/.test(text)) return [];
      return [`note: ${option.long} ${text} is ${text} milliseconds; for seconds write ${text}s`];
    });
  }

  /** Runs `work`, writes its output in any case, and sets the exit code of the process. */
  async #run(work: (context: CommandContext) => Promise<unknown>): Promise<void> {
    const options: SharedOptions = this.optsWithGlobals();
    const isPython = this.parent?.parent?.args[0] === "job";
    let context: CommandContext = { ...makeContext(options, this.path.replace(/^kron /, "")), isPython };
    const { output, store } = context;
    try {
      const { zoneName } = context;
      const zoneOption = options.tz === undefined ? "KRON_TZ" : "--tz";
      if (zoneName !== undefined) (await import("./format/times.ts")).checkZone(zoneName, zoneOption);
      if (!output.options.isJson) for (const note of this.#unitNotes()) output.message(note);
      if (store === undefined) await (await import("../src/admin/presence.ts")).whileWrittenAnew(context.dataDir);
      if (this.#findsService && namesNoPlace(options)) {
        // The shell shows all that a completion prints.
        context = (await import("./connect/installed-services.ts")).atService(context, this.name() === "__complete");
      }
      if (store !== undefined && !(this.#acceptsStore && (this.parent as KronCommand).#acceptsStore)) {
        throw new CommandError(ExitCode.USAGE, `${this.path} does not work with --store`);
      }
      const exitCode = await work(context);
      process.exitCode = typeof exitCode === "number" ? exitCode : ExitCode.OK;
      output.flush();
    } catch (error) {
      // The output before the error is still useful.
      if (!(error instanceof OutputClosed)) output.flush();
      throw error;
    } finally {
      output.progress.clear();
    }
  }
}

function known({ long }: Option, text: string, words: readonly string[]): string {
  const wanted = text.trim().toLowerCase();
  const word = words.find((one) => one.toLowerCase() === wanted);
  if (word !== undefined) return word;
  const message = `Expected ${long} to be one of ${words.join(", ")}, got "${shortened(text, 60)}"`;
  throw new CommandError(ExitCode.USAGE, message, didYouMean(text, words));
}
