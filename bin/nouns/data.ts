/** The commands about configurations, data directories and databases. */

import { KronCommand } from "../command.ts";
import { withConfig } from "./runtimes.ts";

const journal = () => import("../commands/journal.ts");
const stores = () => import("../commands/store.ts");
const storeUrl = "--store postgres://app@db.internal/app";

/** Adds the commands that replace cron: configuration, sync, service. */
export function addConfigCommands(program: KronCommand): void {
  const config = program.command("config").description("the configuration, kron.config.{ts,js,mjs,json}");
  withConfig(config.command("print"))
    .description("show the value of each option, and where it was set")
    .example("kron config print --config /etc/kron/kron.config.mjs", "With another configuration")
    .withoutService()
    .does(() => import("../commands/config-print.ts"), "configPrint");
  withSync(withConfig(program.command("sync")))
    .description("make the timers match the configuration")
    .option("--allow-empty", "prune even if the configuration declares no timers")
    .example("kron sync --dry-run", "See what would be changed")
    .example("kron sync --prune", "Change timers, and cancel those that were removed")
    .withoutService()
    .does(() => import("../commands/sync.ts"), "sync");
  program
    .command("notify")
    .description("messages about runs that fail or do not happen")
    .command("test")
    .description("send a test to each channel of the option notify")
    .option("--config <file>", "the configuration (default: kron.config.{ts,js,mjs,json} in the working directory)")
    .note(
      "A runtime sends with the rules that it uses. Without one, this command sends with those of the configuration, or else of the last start. It exits with 1 if a test is not delivered.",
    )
    .example("kron notify test", "One message to each channel")
    .withoutService()
    .does(() => import("../commands/notify-test.ts"), "notifyTest");
  addServiceCommand(program);
}

function withSync(command: KronCommand): KronCommand {
  return command
    .option("--dry-run", "only show the changes")
    .option("--prune", "cancel timers that were removed from this file")
    .option("--adopt", "take over timers that another file declared");
}

function addServiceCommand(program: KronCommand): void {
  const install = program
    .command("install-service [args...]")
    .withoutStore()
    .description("write a systemd service that keeps a runtime or an app running")
    .option("--config <file>", "the configuration (default: kron.config.{ts,js,mjs,json} in the working directory)")
    .option("--app <file>", "run this application with kron supervise, instead of kron runtime start")
    .option("--user", "write a user service instead of a system service")
    .option("--name <name>", "the name of the service (default: kron)")
    .option("--run-as <user>", "the user of a system service (default: root; with --app the owner of its folder)")
    .option("--exec <path>", "the kron to execute (default: this one, with this Node)")
    .option("--dry-run", "only print the unit")
    .option("--force", "replace an existing unit")
    .example("kron install-service --user --dry-run", "Read the unit first")
    .example("kron install-service --config /etc/kron/kron.config.mjs --run-as kron", "A system service")
    .example("kron install-service --app app.js --name shop -i 4 -- --port 8080", "A service for an application")
    .note(
      "With --app it takes the options and arguments of kron supervise. Other commands then find the service by themselves.",
    )
    .withoutService();
  const supervise = program.commands.find((one) => one.name() === "supervise");
  const own = new Set(install.options.map(({ long }) => long));
  const ofApp = (supervise?.options ?? []).filter(({ long, hidden }) => !hidden && !own.has(long));
  for (const option of ofApp) install.addOption(option);
  const ofRuntime = withConfig(new KronCommand()).options.map(({ long }) => long);
  const passed = ofApp.map((option) => ({ option, needsApp: !ofRuntime.includes(option.long) }));
  install.does(() => import("../commands/install-service.ts"), "installService", passed);
}

/** Adds the commands about data on disk. */
export function addDataCommands(program: KronCommand): void {
  program
    .command("doctor")
    .description("check that nothing is lost, and that every occurrence has an outcome")
    .example("kron doctor --data-dir /var/lib/app/.kron", "Check a directory, also beside its runtime")
    .example("kron doctor --json", "For monitoring; exit code 6 says that there are problems")
    .does(() => import("../commands/doctor.ts"), "doctor");
  addJournalCommands(program);
  program
    .command("backup <file>")
    .description("write everything to one file, also beside a runtime")
    .option("--force", "replace an existing file")
    .option("--uncommitted", "for a node whose cluster is lost: include changes that no majority has confirmed")
    .example("kron backup /mnt/backups/kron-2026-11-24.bak", "One file; the runtime continues meanwhile")
    .does(() => import("../commands/backup.ts"), "backup");
  program
    .command("restore <file>")
    .withoutStore()
    .description("make a new data directory from a backup")
    .example(
      "kron restore /mnt/backups/kron-2026-11-24.bak --data-dir ./restored",
      "A new directory beside the old one",
    )
    .withoutService()
    .does(() => import("../commands/restore.ts"), "restore");
  program
    .command("export")
    .description("print all timers as lines of JSON")
    .option("--history", "print their history too")
    .option("--secrets", "include the secrets of commands and requests")
    .example("kron export > timers.jsonl", "All timers, in a file that you can edit")
    .example("kron export --history --secrets | gzip > all.jsonl.gz", "With history and secrets")
    .does(() => import("../commands/export.ts"), "exportLines");
  addImportCommands(program);
  addStoreCommands(program);
}

function addJournalCommands(program: KronCommand): void {
  // Kron for Python has `kron log compact`.
  const noun = program.command("journal").hiddenAlias("log").description("the files with all changes of a directory");
  noun
    .command("verify")
    .description("check all bytes of the journal and the snapshots")
    .example("kron journal verify --data-dir /mnt/copy/.kron", "Check a copy")
    .does(journal, "journalVerify");
  noun
    .command("dump")
    .description("print every entry as a line of JSON")
    .option("--from <index>", "begin at this entry")
    .option("--to <index>", "end with this entry")
    .option("-n, --limit <count>", "how many entries at most")
    .example("kron journal dump --from 1000 --limit 10", "Ten entries, with the names of their fields")
    .does(journal, "journalDump");
  noun
    .command("compact")
    .withoutStore()
    .description("write a checkpoint, and delete parts of the journal that are no longer needed")
    .example("kron journal compact", "Make the directory as small as possible")
    .does(() => import("../commands/journal.ts"), "journalCompact");
  noun
    .command("repair")
    .withoutStore()
    .description("cut a damaged journal before the damage; takes the lock of the directory")
    .option("--accept-loss", "delete acknowledged entries that cannot be read")
    .example("kron journal repair", "See what is damaged, and change nothing")
    .example("kron journal repair --accept-loss", "Cut the journal, if there is no backup")
    .does(journal, "journalRepair");
}

function addImportCommands(program: KronCommand): void {
  const imports = program
    .command("import [file]")
    .description("create the timers of an export, from a file or standard input")
    .choice("--on-conflict <choice>", "what to do about existing timers (default: fail)", [
      ...["fail", "skip", "replace"],
    ])
    .option("--dry-run", "only check the lines")
    .example("kron import timers.jsonl --dry-run", "Check everything first")
    .example("kron export --data-dir old --secrets | kron import --data-dir new", "From one directory to another")
    .does(() => import("../commands/import.ts"), "importLines");
  // This command has priority over `kron import [file]`, where a file with the name `crontab` is `./crontab`.
  withSync(imports.command("crontab [files...]"))
    .alsoAs("--zone", "--tz")
    .description(
      "make timers from the entries of crontabs: files, /etc/cron.d, standard input (-) or `crontab -l` (--user)",
    )
    .option("--user", "read the output of `crontab -l`")
    .option("--system", "each line has a user before the command (default for /etc/crontab and /etc/cron.d)")
    .choice(
      "--users <choice>",
      "commands of other users: refuse them, run them as the same user, or with runuser (default for root)",
      ["refuse", "same", "runuser"],
    )
    .option("--home <directory>", "the working directory of commands (default: the home of the user)")
    .option("--prefix <text>", "the beginning of all ids (default: cron:)")
    .option("--no-prune", "keep timers whose entries were removed (default for standard input only)")
    .option("--skip-invalid", "ignore lines that cannot be read")
    .option("--as-config", "print a configuration (kron.config.json) and change nothing")
    .example("kron import crontab --user --dry-run", "The timers for your own crontab")
    .example("kron import crontab /etc/crontab /etc/cron.d", "The crontabs of the system; each job runs as its user")
    .example("kron import crontab ./crontab --as-config > kron.config.json", "Make a configuration instead")
    .does(() => import("../commands/import-crontab.ts"), "importCrontab");
}

function addStoreCommands(program: KronCommand): void {
  const store = program.command("store").description("a PostgreSQL database with timers (--store)");
  store
    .command("status")
    .description("show which process runs the timers, and the size of the database")
    .example(`kron store status ${storeUrl}`, "The owner and the size")
    .withoutService()
    .does(stores, "storeStatus");
  store
    .command("check")
    .description("check that the database keeps what it confirms; exits with 6 if not")
    .example(`kron store check ${storeUrl}`, "Before the first start")
    .withoutService()
    .does(stores, "storeCheck");
  store
    .command("migrate")
    .description("make the tables of Kron in a database")
    .example(
      `kron store migrate ${storeUrl.replace("app@", "admin@")}`,
      "As a database user with the right to make tables",
    )
    .withoutService()
    .does(stores, "storeMigrate");
}
