/** Defines the commands that inspect, repair and copy stored data. */

import type { KronCommand } from "../../command.ts";
import { addSyncOptions } from "../config/group.ts";

const loadJournal = () => import("./journal.ts");
const loadStore = () => import("./store.ts");
const storeUrl = "--store postgres://app@db.internal/app";

export function addDataCommands(program: KronCommand): void {
  program
    .command("doctor")
    .description("Check for corruption and unaccounted-for runs")
    .experimentalJson()
    .example("kron doctor --data-dir /var/lib/app/.kron", "Check a data directory (safe while Kron is running)")
    .example("kron doctor --json", "Run from a monitoring script; exit code 6 means problems were found")
    .handler(() => import("./doctor.ts"), "doctor");

  addJournalCommands(program);

  program
    .command("backup <file>")
    .description("Back up to a file (safe while Kron is running)")
    .option("--force", "Overwrite an existing file")
    .option("--accept-loss", "Write the backup even if some payloads or history can't be read")
    .option(
      "--uncommitted",
      "Include changes that a majority never confirmed (for recovering a node whose cluster is gone)",
    )
    .example("kron backup /mnt/backups/kron-2026-11-24.bak", "Back up without stopping Kron")
    .handler(() => import("./backup.ts"), "backup");

  program
    .command("restore <file>")
    .description("Restore a backup into a new data directory or PostgreSQL schema")
    .option("--as-original", "Replace the original: keep its command and HTTP timers, alerts, and heartbeats running")
    .example(
      "kron restore /mnt/backups/kron-2026-11-24.bak --data-dir ./restored",
      "Restore without touching the current data directory",
    )
    .example(`kron restore app.bak ${storeUrl}`, "Move to PostgreSQL")
    .withoutServiceDetection()
    .handler(() => import("./restore.ts"), "restore");

  program
    .command("migrate")
    .description("Convert data from before format 3, and keep the original (Kron must be stopped)")
    .option("--from <backup>", "Convert this backup of the data's latest changes (for a store or a cluster node)")
    .example("kron migrate --data-dir /var/lib/app/.kron", "Migrate a data directory")
    .example(`kron migrate --from last.kron ${storeUrl}`, "Migrate a PostgreSQL store")
    .handler(() => import("./migrate.ts"), "migrate");

  program
    .command("export")
    .description("Export jobs, timers, pauses, and limits as JSON Lines")
    .option("--history", "Include run history, and with it every finished job")
    .option("--secrets", "Include access tokens, and the secrets in commands and HTTP requests")
    .example("kron export > timers.jsonl", "Export all timers to a file you can edit")
    .example("kron export --history --secrets | gzip > all.jsonl.gz", "Include history and secrets")
    .handler(() => import("./export.ts"), "exportLines");

  addImportCommands(program);
  addStoreCommands(program);
}

function addJournalCommands(program: KronCommand): void {
  // The `log` alias comes from Kron for Python's `kron log compact`.
  const group = program.command("journal").alias("log").description("Verify, dump, compact, or repair the journal");
  group
    .command("verify")
    .description("Verify every checksum in the journal and snapshots")
    .experimentalJson()
    .example("kron journal verify --data-dir /mnt/copy/.kron", "Verify a copy of a data directory")
    .handler(loadJournal, "journalVerify");

  group
    .command("dump")
    .description("Print journal entries as JSON Lines")
    .experimentalJson()
    .option("--from <index>", "First entry to print")
    .option("--to <index>", "Last entry to print")
    .option("-n, --limit <count>", "Maximum number of entries")
    .example("kron journal dump --from 1000 --limit 10", "Print ten entries, starting at entry 1000")
    .handler(loadJournal, "journalDump");

  group
    .command("compact")
    .description("Erase removed and expired data, and delete obsolete journal segments")
    .experimentalJson()
    .example("kron journal compact", "Reclaim disk space")
    .example("kron journal compact --json", "Erase what you've removed, and print a record of that")
    .example("kron log compact", "The same command, under its Kron for Python name")
    .handler(() => import("./journal.ts"), "journalCompact");

  group
    .command("repair")
    .withoutStore()
    .description("Truncate a corrupt journal (Kron must be stopped)")
    .experimentalJson()
    .option("--accept-loss", "Discard the damaged entry and everything after it")
    .example("kron journal repair", "See what's damaged without changing anything")
    .example("kron journal repair --accept-loss", "Truncate the journal, if you have no backup to restore")
    .handler(loadJournal, "journalRepair");
}

function addImportCommands(program: KronCommand): void {
  const imports = program
    .command("import [file]")
    .description("Import timers from an export or a crontab")
    .choice("--on-conflict <choice>", "What to do if an ID is already in use (default: fail)", [
      "fail",
      "skip",
      "replace",
    ])
    .option("--dry-run", "Validate the input without importing it")
    .example("kron import timers.jsonl --dry-run", "Validate an export before importing it")
    .example(
      "kron export --data-dir old --secrets | kron import --data-dir new",
      "Copy timers from one data directory to another",
    )
    .handler(() => import("./import.ts"), "importLines");

  // This subcommand takes precedence over `kron import [file]`. To import a file named `crontab`, pass `./crontab`.
  addSyncOptions(imports.command("crontab [files...]"))
    .optionAlias("--zone", "--tz")
    .description("Import crontab entries from files, directories, standard input (-), or `crontab -l` (--user)")
    .experimental()
    .option("--user", "Read your own crontab with `crontab -l`")
    .option("--system", "Expect a user field on each line (automatic for /etc/crontab and /etc/cron.d)")
    .choice(
      "--users <choice>",
      "How to handle other users' entries: reject, same (run as Kron's user), or runuser (run as that user; the default for root)",
      ["reject", "same", "runuser"],
    )
    .option("--home <directory>", "Working directory for commands (default: your home directory)")
    .option("--prefix <text>", "Prefix for timer IDs (default: cron:)")
    .option(
      "--no-prune",
      "Keep timers whose entries were removed (the default with standard input, --store, or a cluster)",
    )
    .option("--skip-invalid", "Skip invalid lines instead of failing")
    .option("--as-config", "Print a kron.config.json instead of importing")
    .note("Like cron, imported schedules default to this machine's time zone, not UTC. To change that, pass --tz.")
    .example("kron import crontab --user --dry-run", "Preview the timers for your own crontab")
    .example(
      "kron import crontab /etc/crontab /etc/cron.d",
      "Import the system crontabs, running each entry as its own user",
    )
    .example("kron import crontab ./crontab --as-config > kron.config.json", "Convert a crontab to a config file")
    .handler(() => import("../config/import-crontab.ts"), "importCrontab");
}

function addStoreCommands(program: KronCommand): void {
  const store = program.command("store").description("Set up or check a PostgreSQL store");
  store
    .command("status")
    .description("Show the current leader and the size of the store")
    .example(`kron store status ${storeUrl}`, "See which process is the leader")
    .withoutServiceDetection()
    .handler(loadStore, "storeStatus");

  store
    .command("check")
    .description("Check the database's durability settings (exits with 6 if they're unsafe)")
    .example(`kron store check ${storeUrl}`, "Check a database before you first start Kron")
    .withoutServiceDetection()
    .handler(loadStore, "storeCheck");

  store
    .command("migrate")
    .description("Create Kron's tables")
    .example(
      `kron store migrate ${storeUrl.replace("app@", "admin@")}`,
      "Connect as a database user who can create tables",
    )
    .withoutServiceDetection()
    .handler(loadStore, "storeMigrate");
}
