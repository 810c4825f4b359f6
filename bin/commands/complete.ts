/**
 * Shell completion: the scripts for bash, zsh and fish, and the `kron __complete` command that they call. Completion
 * has to be fast, so it skips large data directories. On any error it offers nothing.
 *
 * We can't use @bomb.sh/tab (0.0.23) here. It doesn't complete paths or support asynchronous lookups, and its bash
 * script evaluates any `$(…)` in the command line or in a candidate.
 */

import { statSync } from "node:fs";
import { homedir } from "node:os";
import { setTimeout as wait } from "node:timers/promises";
import type { Command, Option } from "commander";
import { hasEndpoint } from "../../src/admin/presence.ts";
import { dataDirectory } from "../../src/disk/ownership.ts";
import { hostPath } from "../../src/system/process/host-path.ts";
import { listZoneNames } from "../../src/system/zone-source.ts";
import type { KronCommand } from "../command.ts";
import { type RuntimeConnection, withConnection } from "../connect/connect.ts";
import type { CommandContext } from "../context.ts";
import { ExitCode } from "../exit-codes.ts";

type Candidate = readonly [word: string, description: string];

const maxCandidates = 200;
/** Lookups that take longer than this are abandoned. */
const lookupTimeoutMs = 2_000;
/** Larger snapshots (about 200,000 timers) take too long to read. */
const maxSnapshotBytes = 32 * 1024 * 1024;
const readTimeoutMs = 1_000;

export async function completionScript({ output }: CommandContext, shell: string): Promise<void> {
  output.line(scripts[shell]?.trimEnd());
}

/**
 * Prints completion candidates for the scripts below. For zsh and fish, `args` holds every word up to the cursor. For
 * bash, it holds the line and the word-break characters.
 */
export async function complete(
  context: CommandContext,
  program: KronCommand,
  shell: string,
  args: readonly string[],
): Promise<void> {
  try {
    const [line = "", breaks = ""] = args;
    const words = args.slice(0, -1);
    const { typed, formatCandidate, ...parsed } =
      shell === "bash" ? parseBashLine(line, breaks) : { words, typed: args.at(-1) ?? "", formatCandidate: undefined };
    const expected = analyzeLine(program, parsed.words, typed);

    const { output } = context;
    const { kind } = expected.value;
    const isList = expected.value.kind === "words" && expected.value.isList;
    output.line(isList ? "more" : kind);
    if (shell === "bash") output.line(typed.slice(expected.before.length));

    for (const [word, description] of await findCandidates(context, expected, typed)) {
      output.line(formatCandidate === undefined ? `${word}\t${description}` : formatCandidate(word));
    }
    output.flush();
  } catch {
    // An error message would garble the user's command line.
  }
  process.exit(ExitCode.OK);
}

/** Returns the candidates that start with the typed text. */
async function findCandidates(
  context: CommandContext,
  expected: CompletionContext,
  typed: string,
): Promise<readonly Candidate[]> {
  const { names, value, firstArgument, dataDir } = expected;
  const timeout = new AbortController();
  // In a comma-separated list, only the last item is being completed.
  const lastItemOffset = value.kind === "words" && value.isList ? typed.lastIndexOf(",") + 1 : 0;
  const prefix = typed.slice(0, Math.max(expected.before.length, lastItemOffset));
  const targetContext =
    dataDir === undefined
      ? context
      : { ...context, dataDir: dataDirectory(dataDir.replace(/^~(?=\/)/, hostPath(homedir()))) };

  const candidates = await Promise.race([
    // If the lookup fails, offer nothing.
    lookUpCandidates(targetContext, value, typed.slice(prefix.length), firstArgument).catch(() => [] as Candidate[]),
    wait(lookupTimeoutMs, [] as Candidate[], { signal: timeout.signal, ref: false }),
  ]);
  timeout.abort();

  return [...names, ...candidates.map(([word, description]): Candidate => [prefix + word, description])]
    .filter(([word]) => word.startsWith(typed))
    .slice(0, maxCandidates);
}

async function lookUpCandidates(
  context: CommandContext,
  value: ValueSpec,
  prefix: string,
  timerId: string,
): Promise<readonly Candidate[]> {
  switch (value.kind) {
    case "words":
      return value.words.map((word) => [word, ""]);
    case "timers":
      return (
        (await tryQueryRuntime(context, (connection) => liveTimers(connection, prefix))) ??
        (await storedTimers(context))
      );
    case "logs": {
      const { listRunLogs } = await import("../../src/output/run-log-reader.ts");
      return listRunLogs(context.dataDir, timerId).map(({ runId, modifiedMs }) => [
        runId,
        new Date(modifiedMs).toISOString(),
      ]);
    }
    case "steps": {
      const job = await tryQueryRuntime(context, ({ client }) => client.call("job.get", { id: timerId }));
      return (job?.restartPoints ?? []).map((name) => [name, ""]);
    }
    case "zones":
      return listZoneNames().map((zone) => [zone, ""]);
    default:
      return [];
  }
}

/** Queries the runtime. Resolves to undefined if it isn't running or the query fails. */
async function tryQueryRuntime<T>(
  context: CommandContext,
  fetch: (connection: RuntimeConnection) => Promise<T>,
): Promise<T | undefined> {
  if (!hasEndpoint(context.dataDir)) return undefined;
  try {
    return await withConnection(context, "runtime", fetch);
  } catch {
    // The caller falls back to the files.
    return undefined;
  }
}

async function liveTimers({ client }: RuntimeConnection, prefix: string): Promise<Candidate[]> {
  // In ID order, the timers with this prefix immediately follow the prefix itself.
  const { rows } = await client.call("timer.table", { sort: "id", cursor: `0,${prefix}`, limit: maxCandidates });
  return rows.map(({ id, state }) => [id, state]);
}

async function storedTimers(context: CommandContext): Promise<Candidate[]> {
  const { state } = await readWithDeadline(context);
  const { statusOf } = await import("../../src/core/views/item-status.ts");

  const candidates: Candidate[] = [];
  for (let itemIndex = 0; itemIndex < state.items.indexCount; itemIndex++) {
    const id = state.items.idOf(itemIndex);
    if (id !== undefined) candidates.push([id, statusOf(state, itemIndex, state.atMs).state]);
  }
  return candidates.sort(([a], [b]) => (a < b ? -1 : 1));
}

async function readWithDeadline({ dataDir }: CommandContext) {
  const { readDirectory } = await import("../../src/host/storage/read-directory.ts");
  const { nodeDisk } = await import("../../src/disk/node-disk.ts");
  const { systemClock } = await import("../../src/system/system.ts");
  const { snapshotPath, backendKinds } = await import("../../src/snapshot/backends/snapshot-files.ts");

  for (const kind of backendKinds) {
    const bytes = statSync(snapshotPath(dataDir, kind), { throwIfNoEntry: false })?.size ?? 0;
    if (bytes > maxSnapshotBytes) throw new Error("The snapshot is too large to read for completion");
  }

  const clock = systemClock();
  const deadlineMs = clock.monotonicMs() + readTimeoutMs;
  const checkDeadline = (): void => {
    if (clock.monotonicMs() > deadlineMs) throw new Error("Timed out reading the data directory");
  };

  const directory = await readDirectory(dataDir, nodeDisk, clock, { onReplayStart: () => checkDeadline });
  await directory.snapshot.file?.backend.close();
  return directory;
}

interface BashLine {
  /** The finished words, unquoted. `typed` is the word at the cursor. */
  readonly words: readonly string[];
  readonly typed: string;
  /** Formats a candidate for bash, which replaces only the text after the last word break or opening quote. */
  readonly formatCandidate: (word: string) => string;
}

/**
 * Splits `line` into words. `breaks` is bash's `COMP_WORDBREAKS`: the characters at which it splits a word for
 * completion.
 */
function parseBashLine(line: string, breaks: string): BashLine {
  const words: string[] = [];
  let word = "";
  let quote = "";
  let headLength = 0;
  let isInWord = false;

  for (let at = 0; at < line.length; at++) {
    const char = line[at] as string;
    const next = line[at + 1] ?? "";
    if (char === quote) quote = "";
    else if (char === "\\" && (quote === "" || (quote === '"' && '\\"$`'.includes(next)))) {
      word += next;
      at += 1;
    } else if (quote !== "") word += char;
    else if (/\s/.test(char)) {
      if (isInWord) words.push(word);
      word = "";
      headLength = 0;
      isInWord = false;
      continue;
    } else if (char === "'" || char === '"') {
      quote = char;
      headLength = word.length;
    } else {
      word += char;
      if (breaks.includes(char)) headLength = word.length;
    }
    isInWord = true;
  }

  return { words, typed: word, formatCandidate: (candidate) => quoteForBash(quote, candidate.slice(headLength)) };
}

function quoteForBash(quote: string, text: string): string {
  if (quote === "'") return text.replaceAll("'", "'\\''");
  if (quote === '"') return text.replace(/[\\"$`]/g, "\\$&");
  return text.replace(/[^\w@%+=:,./\u0080-\uffff-]/g, "\\$&");
}

/** The kind of value to complete. IDs and time zones are looked up on demand. */
type ValueSpec =
  | { readonly kind: "words"; readonly words: readonly string[]; readonly isList: boolean }
  | { readonly kind: "timers" | "logs" | "steps" | "zones" | "files" | "directories" | "anything" };
type ValueKind = Exclude<ValueSpec["kind"], "words">;

/** Keyed by the placeholder in the usage, or by the flag where the placeholder is ambiguous. */
const valueKinds: Readonly<Record<string, ValueKind>> = {
  timer: "timers",
  job: "timers",
  step: "steps",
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
const anyValue: ValueSpec = { kind: "anything" };

function valueFor(command: Command, { flags, long, argChoices }: Option): ValueSpec {
  const placeholder = /[<[]([^>\]]*)[>\]]/.exec(flags)?.[1] ?? "";
  // A plural placeholder, as in `--state <states>`, takes a comma-separated list.
  if (argChoices !== undefined) return { kind: "words", words: argChoices, isList: placeholder.endsWith("s") };
  return {
    kind: valueKinds[`${command.name()} ${long}`] ?? valueKinds[long ?? ""] ?? valueKinds[placeholder] ?? "anything",
  };
}

interface CompletionContext {
  /** Candidate subcommands or options, with their descriptions. */
  readonly names: readonly Candidate[];
  readonly value: ValueSpec;
  /** The part of the typed word that precedes the value, such as `--state=`. */
  readonly before: string;
  /** The first positional argument. When completing `--run` or `--from`, this is the timer or job ID. */
  readonly firstArgument: string;
  readonly dataDir: string | undefined;
}

/** Works out what can appear at the cursor. `words` are the words before `typed`, including the program name. */
function analyzeLine(program: KronCommand, words: readonly string[], typed: string): CompletionContext {
  const help = program.createHelp();
  let command: Command = program;
  let option: Option | undefined;
  let firstArgument = "";
  let argumentCount = 0;
  let dataDir: string | undefined;
  const findOption = (name: string): Option | undefined =>
    [...command.options, ...program.options].find(({ long, short }) => name === long || name === short);

  for (const word of words.slice(1)) {
    const next = command.commands.find(
      (subcommand) => subcommand.name() === word || subcommand.aliases().includes(word),
    );
    if (option !== undefined) {
      if (option.long === "--data-dir") dataDir = word;
      option = undefined;
    } else if (word === "--") {
      // Everything after `--` belongs to another program.
      return { names: [], value: { kind: "files" }, before: "", firstArgument, dataDir };
    } else if (word.startsWith("-")) {
      const match = findOption(word);
      if (match?.required === true) option = match;
      else if (word.startsWith("--data-dir=")) dataDir = word.slice("--data-dir=".length);
    } else if (argumentCount === 0 && next !== undefined) {
      // `kron help` takes a command path, so keep completing from the same command.
      if (word !== "help") command = next;
    } else {
      if (argumentCount === 0) firstArgument = word;
      argumentCount += 1;
    }
  }

  const base = { names: [], before: "", firstArgument, dataDir };
  if (option !== undefined) return { ...base, value: valueFor(command, option) };

  const [before, name] = /^(--[^=]+)=/.exec(typed) ?? [];
  if (before !== undefined && name !== undefined) {
    const typedOption = findOption(name);
    return { ...base, value: typedOption === undefined ? anyValue : valueFor(command, typedOption), before };
  }

  if (typed.startsWith("-")) {
    const options = [...help.visibleOptions(command), ...help.visibleGlobalOptions(command)];
    const names = options.flatMap(({ long, short, description }) =>
      [long, short].flatMap((flag): Candidate[] => (flag ? [[flag, description]] : [])),
    );
    return { ...base, names, value: anyValue };
  }

  const commands = argumentCount === 0 ? help.visibleCommands(command) : [];
  const argument = command.registeredArguments[argumentCount]?.name() ?? "";
  return {
    ...base,
    names: commands.map((subcommand) => [subcommand.name(), subcommand.description()]),
    value: { kind: valueKinds[argument] ?? "anything" },
  };
}

/**
 * Completion scripts, keyed by shell. Each one calls `kron __complete`, whose first line of output is a directive:
 * `files` and `directories` tell the shell to list paths itself, and `more` suppresses the trailing space.
 */
const scripts: Readonly<Record<string, string>> = {
  // Requires bash 3.2. Bash splits words at `:` and `=` and keeps their quotes, so Kron parses the whole line and
  // quotes the candidates.
  bash: `# bash completion for kron. To enable it, run: source <(kron completion bash)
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
  // Requires zsh 5, which quotes candidates itself.
  zsh: `#compdef kron
# zsh completion for kron. To enable it, run: source <(kron completion zsh)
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
  // Requires fish 3.
  fish: `# fish completion for kron. To enable it, run: kron completion fish | source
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
