/** Defines the configuration commands: `config`, `sync`, `notify` and `install-service`. */

import { KronCommand } from "../../command.ts";
import { withConfig } from "../process/group.ts";

/** Adds the commands that replace cron: configuration, sync, service. */
export function addConfigCommands(program: KronCommand): void {
  const config = program.command("config").description("the configuration, kron.config.{ts,js,mjs,json}");
  withConfig(config.command("print"))
    .description("show the value of each option, and where it was set")
    .example("kron config print --config /etc/kron/kron.config.mjs", "With another configuration")
    .withoutService()
    .does(() => import("./config-print.ts"), "configPrint");
  withSync(withConfig(program.command("sync")))
    .description("make the timers match the configuration")
    .option("--allow-empty", "prune even if the configuration declares no timers")
    .example("kron sync --dry-run", "See what would be changed")
    .example("kron sync --prune", "Change timers, and cancel those that were removed")
    .withoutService()
    .does(() => import("./sync.ts"), "sync");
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
    .does(() => import("./notify-test.ts"), "notifyTest");
  addServiceCommand(program);
}

/** Adds the flags that `kron sync` and `kron import crontab` share. */
export function withSync(command: KronCommand): KronCommand {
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
  install.does(() => import("./install-service.ts"), "installService", passed);
}
