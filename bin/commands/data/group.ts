/** Defines the commands that inspect, repair and copy stored data. */

import type { KronCommand } from "../../command.ts";
import { withSync } from "../config/group.ts";

const journal = () => import("./journal.ts");
const stores = () => import("./store.ts");
const storeUrl = "--store postgres://app@db.internal/app";

/** Adds the commands about data on disk. */
export function addDataCommands(program: KronCommand): void {
  program
    .command("doctor")
    .description("check that nothing is lost, and that every occurrence has an outcome")
    .example("kron doctor --data-dir /var/lib/app/.kron", "Check a directory, also beside its runtime")
    .example("kron doctor --json", "For monitoring; exit code 6 says that there are problems")
    .does(() => import("./doctor.ts"), "doctor");
  addJournalCommands(program);
  program
    .command("backup <file>")
    .description("write everything to one file, also beside a runtime")
    .option("--force", "replace an existing file")
    .option("--uncommitted", "for a node whose cluster is lost: include changes that no majority has confirmed")
    .example("kron backup /mnt/backups/kron-2026-11-24.bak", "One file; the runtime continues meanwhile")
    .does(() => import("./backup.ts"), "backup");
  program
    .command("restore <file>")
    .withoutStore()
    .description("make a new data directory from a backup")
    .example(
      "kron restore /mnt/backups/kron-2026-11-24.bak --data-dir ./restored",
      "A new directory beside the old one",
    )
    .withoutService()
    .does(() => import("./restore.ts"), "restore");
  program
    .command("export")
    .description("print all timers as lines of JSON")
    .option("--history", "print their history too")
    .option("--secrets", "include the secrets of commands and requests")
    .example("kron export > timers.jsonl", "All timers, in a file that you can edit")
    .example("kron export --history --secrets | gzip > all.jsonl.gz", "With history and secrets")
    .does(() => import("./export.ts"), "exportLines");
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
    .does(() => import("./journal.ts"), "journalCompact");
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
    .does(() => import("./import.ts"), "importLines");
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
    .does(() => import("../config/import-crontab.ts"), "importCrontab");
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
