/**
 * `kron __complete`: prints words for the completion of a command line. It must be quick, so it reads only small files. After an error it
 * prints no words.
 *
 * The library @bomb.sh/tab (0.0.23) cannot replace this file. It completes no paths and cannot wait for ids. Its script for bash executes a
 * `$(…)` in the typed line or in an offered word.
 */

import { statSync } from "node:fs";
import { homedir } from "node:os";
import { setTimeout as wait } from "node:timers/promises";
import type { Command, Option } from "commander";
import { hasEndpoint } from "../../src/admin/presence.ts";
import { formatRunId } from "../../src/core/model/run.ts";
import { dataDirectory } from "../../src/journal/fs/ownership.ts";
import type { KronCommand } from "../command.ts";
import { type RuntimeConnection, withConnection } from "../connect/connect.ts";
import type { CommandContext } from "../context.ts";
import { ExitCode } from "../exit-codes.ts";

type Offer = readonly [word: string, description: string];

const offersMax = 200;
/** A slower answer is dropped. */
const answerMsMax = 2_000;
/** Larger snapshots (some 200,000 timers) take too long to read. */
const snapshotBytesMax = 32 * 1024 * 1024;
const readMsMax = 1_000;

/** Prints the script for a shell. */
export async function completionScript({ output }: CommandContext, shell: string): Promise<void> {
  output.line(scripts[shell]?.trimEnd());
}

/**
 * Prints words for the scripts below. `given`: all words up to the cursor; in bash the line and
 * its word breaks.
 */
export async function complete(
  context: CommandContext,
  program: KronCommand,
  shell: string,
  given: readonly string[],
): Promise<void> {
  try {
    const [line = "", breaks = ""] = given;
    const words = given.slice(0, -1);
    const { typed, reply, ...before } =
      shell === "bash" ? bashLine(line, breaks) : { words, typed: given.at(-1) ?? "", reply: undefined };
    const expected = expectedAt(program, before.words, typed);
    const { output } = context;
    const { kind } = expected.value;
    const isList = expected.value.kind === "words" && expected.value.isList;
    output.line(isList ? "more" : kind);
    if (shell === "bash") output.line(typed.slice(expected.before.length));
    for (const [word, description] of await matching(context, expected, typed)) {
      output.line(reply === undefined ? `${word}\t${description}` : reply(word));
    }
    output.flush();
  } catch {
    // An error message would disturb the typing.
  }
  process.exit(ExitCode.OK);
}

/** The whole words that begin with the typed text. */
async function matching(context: CommandContext, expected: Expected, typed: string): Promise<readonly Offer[]> {
  const { names, value, first, dataDir } = expected;
  const late = new AbortController();
  // In a list, the last word is typed, after the others.
  const listed = value.kind === "words" && value.isList ? typed.lastIndexOf(",") + 1 : 0;
  const before = typed.slice(0, Math.max(expected.before.length, listed));
  const there =
    dataDir === undefined ? context : { ...context, dataDir: dataDirectory(dataDir.replace(/^~(?=\/)/, homedir())) };
  const offers = await Promise.race([
    // Without words the shell completes nothing.
    offersOf(there, value, typed.slice(before.length), first).catch(() => [] as Offer[]),
    wait(answerMsMax, [] as Offer[], { signal: late.signal, ref: false }),
  ]);
  late.abort();
  return [...names, ...offers.map(([word, description]): Offer => [before + word, description])]
    .filter(([word]) => word.startsWith(typed))
    .slice(0, offersMax);
}

async function offersOf(
  context: CommandContext,
  value: Value,
  prefix: string,
  timerId: string,
): Promise<readonly Offer[]> {
  switch (value.kind) {
    case "words":
      return value.words.map((word) => [word, ""]);
    case "timers":
      return (await askQuietly(context, (live) => liveTimers(live, prefix))) ?? (await filedTimers(context));
    case "runs":
      return (await askQuietly(context, liveRuns)) ?? (await filedRuns(context));
    case "logs": {
      const { listRunLogs } = await import("../../src/logs/run-log-reader.ts");
      return listRunLogs(context.dataDir, timerId).map(({ runId, modifiedMs }) => [
        runId,
        new Date(modifiedMs).toISOString(),
      ]);
    }
    case "zones":
      return ["UTC", ...Intl.supportedValuesOf("timeZone")].map((zone) => [zone, ""]);
    default:
      return [];
  }
}

/** The answer of the runtime; undefined if there is none. */
async function askQuietly<T>(
  context: CommandContext,
  ask: (live: RuntimeConnection) => Promise<T>,
): Promise<T | undefined> {
  if (!hasEndpoint(context.dataDir)) return undefined;
  try {
    return await withConnection(context, "runtime", ask);
  } catch {
    // The files are read next.
    return undefined;
  }
}

async function liveTimers({ client }: RuntimeConnection, prefix: string): Promise<Offer[]> {
  // Sorted by ID, the timers with this prefix come right after the prefix itself.
  const { rows } = await client.call("timer.table", { sort: "id", cursor: `0,${prefix}`, limit: offersMax });
  return rows.map(({ id, state }) => [id, state]);
}

async function liveRuns({ client }: RuntimeConnection): Promise<Offer[]> {
  const { ask } = await import("../../src/api/contract/call-operation.ts");
  return (await ask(client, "run.list", { limit: offersMax })).map(runOffer);
}

async function filedTimers(context: CommandContext): Promise<Offer[]> {
  const { state } = await readQuickly(context);
  const { stateOf } = await import("../../src/engine/views.ts");
  const offers: Offer[] = [];
  for (let slot = 0; slot < state.timers.slotCount; slot++) {
    const id = state.timers.idOf(slot);
    if (id !== undefined) offers.push([id, stateOf(state, slot, undefined)]);
  }
  return offers.sort(([one], [other]) => (one < other ? -1 : 1));
}

async function filedRuns(context: CommandContext): Promise<Offer[]> {
  const { state } = await readQuickly(context);
  return Array.from(state.runs.values(), (run) =>
    runOffer({ runId: formatRunId(run.id), timerId: state.timers.idOf(run.slot) ?? "", state: run.state }),
  );
}

function runOffer({ runId, timerId, state }: { readonly runId: string; timerId: string; state: string }): Offer {
  return [runId, `${state}, of ${timerId}`];
}

async function readQuickly({ dataDir }: CommandContext) {
  const { readDirectory } = await import("../../src/runtime/storage/read-directory.ts");
  const { nodeDisk } = await import("../../src/journal/fs/node-disk.ts");
  const { systemClock } = await import("../../src/system/system.ts");
  const { snapshotPath, storeKinds } = await import("../../src/snapshot/backends/snapshot-files.ts");
  for (const kind of storeKinds) {
    const bytes = statSync(snapshotPath(dataDir, kind), { throwIfNoEntry: false })?.size ?? 0;
    if (bytes > snapshotBytesMax) throw new Error("It would take too long");
  }
  const clock = systemClock();
  const endMs = clock.monotonicMs() + readMsMax;
  const requireTime = (): void => {
    if (clock.monotonicMs() > endMs) throw new Error("It takes too long");
  };
  const directory = await readDirectory(dataDir, nodeDisk, clock, { begin: () => requireTime });
  await directory.snapshot.file?.store.close();
  return directory;
}

interface BashLine {
  /** The complete words, without quotes, and the incomplete one. */
  readonly words: readonly string[];
  readonly typed: string;
  /** The form that bash expects for a word, as it replaces only a part of the line. */
  readonly reply: (word: string) => string;
}

/** Splits `line` into words. `breaks`: the characters at which bash begins another part of a word, its `COMP_WORDBREAKS`. */
function bashLine(line: string, breaks: string): BashLine {
  const words: string[] = [];
  let [word, quote, headLength, isBegun] = ["", "", 0, false];
  for (let at = 0; at < line.length; at++) {
    const char = line[at] as string;
    const next = line[at + 1] ?? "";
    if (char === quote) quote = "";
    else if (char === "\\" && (quote === "" || (quote === '"' && '\\"$`'.includes(next)))) {
      word += next;
      at += 1;
    } else if (quote !== "") word += char;
    else if (/\s/.test(char)) {
      if (isBegun) words.push(word);
      [word, headLength, isBegun] = ["", 0, false];
      continue;
    } else if (char === "'" || char === '"') {
      quote = char;
      headLength = word.length;
    } else {
      word += char;
      if (breaks.includes(char)) headLength = word.length;
    }
    isBegun = true;
  }
  return { words, typed: word, reply: (offer) => quotedAs(quote, offer.slice(headLength)) };
}

function quotedAs(quote: string, text: string): string {
  if (quote === "'") return text.replaceAll("'", "'\\''");
  if (quote === '"') return text.replace(/[\\"$`]/g, "\\$&");
  return text.replace(/[^\w@%+=:,./\u0080-\uffff-]/g, "\\$&");
}

/** The possible values. Ids and zones are looked up when needed. */
type Value =
  | { readonly kind: "words"; readonly words: readonly string[]; readonly isList: boolean }
  | { readonly kind: "timers" | "runs" | "logs" | "zones" | "files" | "directories" | "anything" };
type ValueKind = Exclude<Value["kind"], "words">;

/** The kind of value by its placeholder in the usage, or by the option where the placeholder is not enough. */
const valueKinds: Readonly<Record<string, ValueKind>> = {
  timer: "timers",
  run: "runs",
  zone: "zones",
  directory: "directories",
  file: "files",
  path: "files",
  app: "files",
  "--data-dir": "directories",
  "--cwd": "directories",
  "--timer": "timers",
  "--run": "logs",
};
const anything: Value = { kind: "anything" };

function valueFor({ flags, long, argChoices }: Option): Value {
  const placeholder = /[<[]([^>\]]*)[>\]]/.exec(flags)?.[1] ?? "";
  // A placeholder in the plural accepts several words: `--state <states>`.
  if (argChoices !== undefined) return { kind: "words", words: argChoices, isList: placeholder.endsWith("s") };
  return { kind: valueKinds[long ?? ""] ?? valueKinds[placeholder] ?? "anything" };
}

interface Expected {
  /** The possible commands or options, with their descriptions. */
  readonly names: readonly Offer[];
  /** The other possible values. */
  readonly value: Value;
  /** The part of the typed word before the value: `--state=`. */
  readonly before: string;
  /** The first argument, which is the timer of a run, and the value of `--data-dir`. */
  readonly first: string;
  readonly dataDir: string | undefined;
}

/** `words`: those before `typed`, with the name of the program. */
function expectedAt(program: KronCommand, words: readonly string[], typed: string): Expected {
  const help = program.createHelp();
  let command: Command = program;
  let [option, first, count]: [Option | undefined, string, number] = [undefined, "", 0];
  let dataDir: string | undefined;
  const optionCalled = (name: string): Option | undefined =>
    [...command.options, ...program.options].find(({ long, short }) => name === long || name === short);
  for (const word of words.slice(1)) {
    const next = command.commands.find((one) => one.name() === word || one.aliases().includes(word));
    if (option !== undefined) {
      if (option.long === "--data-dir") dataDir = word;
      option = undefined;
    } else if (word === "--") {
      // The following words belong to another program.
      return { names: [], value: { kind: "files" }, before: "", first, dataDir };
    } else if (word.startsWith("-")) {
      const found = optionCalled(word);
      if (found?.required === true) option = found;
      else if (word.startsWith("--data-dir=")) dataDir = word.slice("--data-dir=".length);
    } else if (count === 0 && next !== undefined) {
      // `kron help` is followed by the path of a command.
      if (word !== "help") command = next;
    } else {
      if (count === 0) first = word;
      count += 1;
    }
  }
  const found = { names: [], before: "", first, dataDir };
  if (option !== undefined) return { ...found, value: valueFor(option) };
  const [before, name] = /^(--[^=]+)=/.exec(typed) ?? [];
  if (before !== undefined && name !== undefined) {
    const given = optionCalled(name);
    return { ...found, value: given === undefined ? anything : valueFor(given), before };
  }
  if (typed.startsWith("-")) {
    const options = [...help.visibleOptions(command), ...help.visibleGlobalOptions(command)];
    const names = options.flatMap(({ long, short, description }) =>
      [long, short].flatMap((one): Offer[] => (one ? [[one, description]] : [])),
    );
    return { ...found, names, value: anything };
  }
  const commands = count === 0 ? help.visibleCommands(command) : [];
  const argument = command.registeredArguments[count]?.name() ?? "";
  return {
    ...found,
    names: commands.map((one) => [one.name(), one.description()]),
    value: { kind: valueKinds[argument] ?? "anything" },
  };
}

/**
 * Scripts that complete `kron` in a shell, with the output of `kron __complete`. Its first line can say `files` or
 * `directories`, which the shell lists itself, or `more`: then no space follows.
 */

/** By shell. */
const scripts: Readonly<Record<string, string>> = {
  // 3.2 and later. It breaks words at `:` and `=` and leaves quotes in them, so the whole line is handed over, and replies come quoted.
  bash: `# bash completion of kron. To use it: source <(kron completion bash)
_kron() {
  local kind typed line found=-f
  COMPREPLY=()
  {
    IFS= read -r kind
    IFS= read -r typed
    while IFS= read -r line; do COMPREPLY+=("$line"); done
  } < <("\${1:-kron}" __complete bash -- "\${COMP_LINE:0:COMP_POINT}" "$COMP_WORDBREAKS" 2>/dev/null)
  case "$kind" in
    more) compopt -o nospace 2>/dev/null ;;
    files | directories)
      compopt -o filenames 2>/dev/null
      [ "$kind" = directories ] && found=-d
      while IFS= read -r line; do COMPREPLY+=("$line"); done < <(compgen "$found" -- "$typed")
      ;;
  esac
  return 0
}

complete -F _kron kron
`,
  // 5 and later. It quotes what it is given by itself.
  zsh: `#compdef kron
# zsh completion of kron. To use it: source <(kron completion zsh)
_kron() {
  local -a lines found shown space
  lines=("\${(@f)$("\${(Q)words[1]}" __complete zsh -- "\${(@Q)words[1,CURRENT-1]}" "\${(Q)PREFIX}" 2>/dev/null)}")
  [[ "$lines[1]" == more ]] && space=(-S '')
  found=("\${(@)lines[2,-1]%%$'\\t'*}")
  shown=("\${(@)lines[2,-1]//$'\\t'/  -- }")
  [[ -n "$found" ]] && compadd "$space[@]" -l -d shown -a found
  case "$lines[1]" in
    files) compset -P '--*='; _files ;;
    directories) compset -P '--*='; _files -/ ;;
  esac
}

if [ "$funcstack[1]" = _kron ]; then _kron "$@"; else compdef _kron kron; fi
`,
  // 3 and later.
  fish: `# fish completion of kron. To use it: kron completion fish | source
function __kron_complete
  set -l words (commandline -opc)
  set -l typed (commandline -ct | string unescape)
  set -l lines ($words[1] __complete fish -- $words "$typed" 2>/dev/null)
  set -l option (string match -r -- '^--[^=]*=' "$typed")
  switch "$lines[1]"
    case files
      __fish_complete_path (string replace -- "$option" '' "$typed") | string replace -r -- '^' "$option"
    case directories
      __fish_complete_directories (string replace -- "$option" '' "$typed") | string replace -r -- '^' "$option"
  end
  set -q lines[2]; and printf '%s\\n' $lines[2..-1]
end

complete -c kron -e
complete -c kron -f -a '(__kron_complete)'
`,
};
