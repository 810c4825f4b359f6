/** A commander `Command` with examples, notes and a handler that is loaded only when the command runs. */

import { Command, Option } from "commander";
import { redactText } from "../src/core/views/redact-text.ts";
import { didYouMean } from "../src/primitives/suggest.ts";
import { type CommandContext, createContext, type GlobalOptions, usesDefaultDirectory } from "./context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "./exit-codes.ts";
import { OutputClosed } from "./format/output.ts";
import { truncateText } from "./format/printable.ts";

/** A sample command line and its caption. */
export interface Example {
  readonly line: string;
  readonly caption: string;
}

/**
 * A command's handler. Receives the positional arguments, then the options. Resolving without an exit code means
 * success.
 */
export type CommandHandler = (context: CommandContext, ...args: never[]) => Promise<ExitCodeValue> | Promise<void>;

type Words = readonly string[];
type ParseOption = (text: string, option: Option, previous?: Words) => string | Words;

const collectValues = (text: string, previous: readonly string[] = []): readonly string[] => [...previous, text];

/** A subcommand, or the root program. */
export class KronCommand extends Command {
  /** Paragraphs that the help prints after the options. */
  readonly notes: string[] = [];
  readonly #examples: Example[] = [];
  readonly #hiddenAliases: string[] = [];
  #detectsService = true;
  #acceptsStore = true;
  #isLocal = false;

  override createCommand(name?: string): KronCommand {
    return new KronCommand(name);
  }

  /** The full name, such as `kron timer add`. */
  get path(): string {
    return this.parent instanceof KronCommand ? `${this.parent.path} ${this.name()}` : this.name();
  }

  /** A group with no examples of its own borrows the first example from each of its first two subcommands. */
  get examples(): readonly Example[] {
    if (this.#examples.length > 0) return this.#examples;
    return this.commands.slice(0, 2).flatMap((subcommand) => (subcommand as KronCommand).examples.slice(0, 1));
  }

  /** The name and the aliases that appear in help and hints. */
  get visibleNames(): string[] {
    return [this.name(), ...this.aliases().filter((alias) => !this.#hiddenAliases.includes(alias))];
  }

  /** Adds an alias that doesn't appear in help or hints. */
  hiddenAlias(alias: string): this {
    this.#hiddenAliases.push(alias);
    return this.alias(alias);
  }

  example(line: string, caption: string): this {
    this.#examples.push({ line, caption });
    return this;
  }

  note(text: string): this {
    this.notes.push(text);
    return this;
  }

  /** Says in the help that semantic versioning doesn't cover this command. Call it after `description`. */
  experimental(): this {
    this.description(`${this.description()} (experimental)`);
    return this.note("This command is experimental: a minor version may change or remove it.");
  }

  /** Says in the help that semantic versioning covers this command, but not its JSON. */
  experimentalJson(): this {
    return this.note("The --json output is experimental: a minor version may change it.");
  }

  /**
   * Skips the search for an installed service's data directory. For commands that pick their own directory or don't use
   * one.
   */
  withoutServiceDetection(): this {
    this.#detectsService = false;
    return this;
  }

  /** Makes the command, or every command in the group, reject `--store`. */
  withoutStore(): this {
    this.#acceptsStore = false;
    return this;
  }

  /** Marks a command, or a group, as being about this machine's service, which has a directory even on a store. */
  local(): this {
    this.#isLocal = true;
    return this;
  }

  /** Adds an option whose value must be one of `words`, ignoring case. */
  choice(flags: string, description: string, words: readonly string[]): this {
    return this.#optionWithChoices(flags, description, words, (text, option) => parseChoice(option, text, words));
  }

  /** Adds an option that takes a comma-separated list of `words`. */
  choices(flags: string, description: string, words: readonly string[]): this {
    return this.#optionWithChoices(flags, description, words, (text, option) =>
      text.split(",").map((word) => parseChoice(option, word, words)),
    );
  }

  /** Adds an option that suggests `words` in help and completion, but leaves validation to the handler. */
  optionWithSuggestions(flags: string, description: string, words: readonly string[]): this {
    return this.#optionWithChoices(flags, description, words, (text) => text);
  }

  repeatableOption(flags: string, description: string, words?: readonly string[]): this {
    if (words === undefined) return this.option(flags, description, collectValues);
    return this.#optionWithChoices(flags, description, words, (text, _option, previous) =>
      collectValues(text, previous),
    );
  }

  /** Adds `aliasFlag` as a hidden alias for the option `flag`, which must take a value. */
  optionAlias(aliasFlag: string, flag: string): this {
    const option = new Option(`${aliasFlag} <value>`, `Same as ${flag}`).hideHelp();
    const name = new Option(flag).attributeName();
    return this.addOption(option).on(`option:${option.name()}`, (value: string) => {
      this.setOptionValueWithSource(name, value, "cli");
    });
  }

  /**
   * Sets the handler to the export `name` of a lazily loaded module. It's called with the context, then `boundArgs`,
   * then the positional arguments, then the options (including global ones).
   */
  handler<Name extends string>(
    load: () => Promise<{ readonly [Key in Name]: CommandHandler }>,
    name: Name,
    ...boundArgs: readonly unknown[]
  ): this {
    return this.action(async (...args: unknown[]) => {
      // Commander appends the command's local options and the command itself to the arguments.
      const handlerArgs = [...boundArgs, ...args.slice(0, -2), this.optsWithGlobals()];
      // Commander has already validated the arguments.
      await this.#run(async (context) => (await load())[name](context, ...(handlerArgs as never[])));
    });
  }

  #optionWithChoices(flags: string, description: string, words: readonly string[], parse: ParseOption): this {
    const option = new Option(flags, description);
    option.argChoices = [...words];
    return this.addOption(
      option.argParser<string | Words | undefined>((text, previous) =>
        parse(text, option, previous as Words | undefined),
      ),
    );
  }

  /** Runs `handler` and sets the process's exit code. Flushes buffered output even if `handler` throws. */
  async #run(handler: (context: CommandContext) => Promise<unknown>): Promise<void> {
    const flags = this.optsWithGlobals<GlobalOptions>();
    if (flags.store !== undefined) hidePassword(flags.store);

    // Either flag overrides the environment.
    const defaultStore = flags.dataDir === undefined ? process.env.KRON_STORE || undefined : undefined;
    const given: GlobalOptions = { ...(defaultStore && { store: defaultStore }), ...flags };
    const isLocal = this.#isLocal || (this.parent as KronCommand).#isLocal;
    const { store: _, ...localOptions } = given;
    const options = isLocal ? localOptions : given;
    let context: CommandContext = { ...createContext(options, this.path.replace(/^kron /, "")), isLocal };
    const { output, store } = context;

    try {
      const { zoneName } = context;
      const zoneOption = options.tz === undefined ? "KRON_TZ" : "--tz";
      if (zoneName !== undefined) (await import("./format/times.ts")).checkZone(zoneName, zoneOption);

      if (this.#detectsService && usesDefaultDirectory(options)) {
        // Stay quiet during completion, since any note would land in the middle of the user's command line.
        context = (await import("./connect/installed-services.ts")).withServiceDirectory(context, {
          isQuiet: this.name() === "__complete",
        });
      }

      if (store !== undefined && !(this.#acceptsStore && (this.parent as KronCommand).#acceptsStore)) {
        const hint =
          flags.store === undefined ? "To use a data directory, unset KRON_STORE or pass --data-dir" : undefined;
        throw new CommandError(ExitCode.USAGE, `${this.path} doesn't support --store`, hint);
      }

      if (store === undefined && !isLocal && process.env.KRON_STORE && this.name() !== "__complete")
        output.message("note: KRON_STORE isn't used with --data-dir");

      const exitCode = await handler(context);
      process.exitCode = typeof exitCode === "number" ? exitCode : ExitCode.OK;
      output.flush();
    } catch (error) {
      // Partial output is still useful.
      if (!(error instanceof OutputClosed)) output.flush();
      throw error;
    } finally {
      output.progress.clear();
    }
  }
}

function parseChoice({ long }: Option, text: string, words: readonly string[]): string {
  const normalized = text.trim().toLowerCase();
  const word = words.find((candidate) => candidate.toLowerCase() === normalized);
  if (word !== undefined) return word;

  const message = `Expected ${long} to be one of ${words.join(", ")}, got "${truncateText(text, 60)}"`;
  throw new CommandError(ExitCode.USAGE, message, didYouMean(text, words));
}

/** Every user can list a process's arguments. Its title replaces them. */
function hidePassword(url: string): void {
  const redacted = redactText(url);
  if (redacted === url) return;
  process.title = [process.argv0, ...process.argv.slice(1)].map((arg) => arg.replace(url, () => redacted)).join(" ");
}
