/** Scenarios that, between them, get output from every command that prints JSON. */

import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ok } from "uvu/assert";
import { timerChanges } from "../../src/api/contract/operations.ts";
import { lookedAt } from "../bin/command-line.ts";
import { KronProcess, kronBeside } from "../bin/kron-process.ts";
import { PostgresServer } from "../support/postgres-server.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import type { JsonOutputs } from "./json-outputs.ts";

const app = `
import { kron } from ${JSON.stringify(repositoryPath("dist/lib/index.js"))};
await kron.schedule("quick", { every: "1h" }, ({ log, progress, payload }) => {
  log.info("begun", { payload });
  progress(0.5, "half");
  return { payload };
});
await kron.schedule("flaky", { every: "1h", retry: false }, () => {
  throw Object.assign(new Error("boom"), { code: "E_BOOM" });
});
await kron.schedule("endless", { every: "1h", overlap: "queue" }, ({ signal }) => {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
});
kron.task("double", ({ payload }) => payload * 2);
await kron.start();
console.log("up");
`;

/** Runs the commands that only need a data directory. Those that modify it come last. */
export async function printFromFiles(outputs: JsonOutputs, dataDir: string, directory: string): Promise<void> {
  const file = (name: string, text = ""): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const config = file("kron.config.json", '{"timers":{"new":{"every":"1h","command":["true"]}}}');
  const crontab = file("crontab.txt", "MAILTO=ada\n*/7 * * * * true\n");
  const invalid = file("invalid.txt", "* * * * true\n");
  const here = ["--data-dir", dataDir, "--now", lookedAt];
  await outputs.print(["timer", "list", ...here]);
  await outputs.printLines(["timer", "list", ...here]);
  await outputs.print(["timer", "status", "nightly", ...here]);
  await outputs.print(["timer", "history", "flaky", ...here]);
  await outputs.printLines(["timer", "history", "fixed", ...here]);
  await outputs.print(["history", ...here]);
  await outputs.printLines(["history", ...here]);
  await outputs.print(["search", "-n", "5", ...here]);
  await outputs.printLines(["search", "dead", ...here]);
  await outputs.print(["timer", "next", "nightly", ...here]);
  await outputs.printLines(["timer", "next", "nightly", ...here]);
  await outputs.print(["pause", "--all", "--for", "2h", "--reason", "move", "--dry-run", ...here]);
  await outputs.print(["resume", "--all", "--dry-run", ...here]);
  await outputs.print(["explain", "30 3 * * *", "--tz", "Europe/Riga"]);
  await outputs.print(["doctor", ...here]);
  await outputs.print(["journal", "verify", ...here]);
  await outputs.print(["journal", "dump", ...here]);
  await outputs.print(["journal", "repair", ...here]);
  await outputs.print(["config", "print", "--config", config, ...here]);
  await outputs.print(["sync", "--dry-run", "--config", config, ...here]);
  const notify = file("notify.json", '{"notify":[{"command":["true"]},{"task":"page"}]}');
  await outputs.print(["notify", "test", "--config", notify, ...here], 1);
  await outputs.print(["import", "crontab", crontab, "--dry-run", ...here]);
  await outputs.print(["import", "crontab", invalid, ...here], 2);
  await outputs.print(["import", invalid, ...here], 2);
  await outputs.printFailure(["timer", "status", "nigthly", ...here], 3);
  await outputs.print(["install-service", "--dry-run", ...here]);
  await outputs.print(["token", "create", "ci", "--role", "reader", ...here]);
  await outputs.print(["token", "list", ...here]);
  await outputs.printLines(["token", "list", ...here]);
  await outputs.print(["token", "revoke", "ci", ...here]);
  copyFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"), join(dataDir, "kron.audit.jsonl"));
  await outputs.print(["audit", "verify", ...here]);
  await outputs.print(["audit", "tail", "--no-follow", ...here]);
  await outputs.print(["audit", "query", ...here]);
  const backup = join(directory, "backup.kron");
  await outputs.print(["backup", backup, ...here]);
  await outputs.print(["restore", backup, "--data-dir", join(directory, "restored")]);
  await outputs.print(["journal", "compact", ...here]);
  await outputs.print(["timer", "add", "added", "--every", "1h", "--http", "http://localhost:1/", ...here]);
  await outputs.print(["enqueue", "double", "5", "--id", "job", ...here]);
  await outputs.print(["timer", "status", "job", ...here]);
  const { stdout } = await kronBeside(["export", ...here]);
  await outputs.print(["import", "--data-dir", join(directory, "fresh"), file("export.jsonl", stdout)]);
}

/** Runs the PostgreSQL store commands. */
export async function printFromStore(outputs: JsonOutputs): Promise<void> {
  const server = await PostgresServer.start("fsync=off");
  const here = ["--store", server.url];
  try {
    await outputs.print(["store", "migrate", ...here]);
    await outputs.print(["store", "status", ...here]);
    await outputs.print(["store", "check", ...here], 6);
  } finally {
    await server.remove();
  }
}

/** Runs the commands that need a running supervised app, and records the events they cause. */
export async function printBesideRuntime(outputs: JsonOutputs, directory: string): Promise<void> {
  const here = ["--data-dir", join(directory, "data")];
  writeFileSync(join(directory, "app.mjs"), app);
  const supervisor = new KronProcess(["supervise", "app.mjs", ...here], { cwd: directory });
  await supervisor.said(/ready/);
  const follow = ["--jsonl", "events", "-f", ...here];
  const events = new KronProcess(follow);
  await outputs.print(["runtime", "status", ...here]);
  await outputs.print(["runtime", "trust-clock", ...here]);
  await outputs.print(["ps", ...here]);
  await outputs.printLines(["ps", ...here]);
  for (const { verb, example } of timerChanges) {
    await outputs.print(["timer", "add", "changed", "--every", "1h", ...here, "--", "true"]);
    await outputs.print(["timer", verb, "changed", ...example, ...here]);
  }
  await outputs.print(["timer", "pause", "--all", "--dry-run", ...here]);
  await outputs.print(["timer", "trigger", "quick", "--wait", "--payload", "5", ...here]);
  await outputs.print(["timer", "trigger", "flaky", "--wait", ...here], 1);
  await outputs.print(["enqueue", "double", "5", "--wait", ...here]);
  await outputs.print(["task", "list", ...here]);
  await outputs.printLines(["task", "list", ...here]);
  await outputs.print(["timer", "retry", "flaky", ...here]);
  await outputs.print(["timer", "status", "flaky", ...here]);
  const { runId } = await outputs.print(["timer", "trigger", "endless", ...here]);
  await outputs.print(["run", "list", ...here]);
  await outputs.printLines(["run", "list", ...here]);
  await outputs.print(["run", "cancel", String(runId), ...here]);
  await outputs.print(["timer", "update", "changed", "--every", "2h", ...here]);
  await outputs.print(["timer", "add", "echo", "--every", "1h", ...here, "--", "echo", "hello"]);
  await outputs.print(["timer", "trigger", "echo", "--wait", ...here]);
  await outputs.print(["run", "logs", "echo", ...here]);
  await outputs.print(["logs", ...here]);
  await outputs.print(["reload", ...here]);
  await outputs.print(["restart", ...here]);
  await outputs.print(["doctor", ...here]);
  await outputs.print(["runtime", "shutdown", ...here]);
  await supervisor.ended();
  events.child.kill();
  await events.ended();
  // The process was killed, so its last line may be incomplete.
  const lines = events.stdout.slice(0, events.stdout.lastIndexOf("\n") + 1);
  ok(lines !== "", `kron events printed nothing: ${events.stderr}`);
  outputs.keep(follow, lines);
}

/** Runs the commands that need a server and a worker. */
export async function printBesideServer(outputs: JsonOutputs, directory: string): Promise<void> {
  const here = ["--data-dir", join(directory, "data")];
  const token = "shared-by-all-nodes";
  const cluster = ["--raft", "127.0.0.1:0", "--cluster-token", token];
  const server = new KronProcess(["server", "start", "--http", "127.0.0.1:0", ...cluster, ...here]);
  await server.printed(/listening/);
  writeFileSync(join(directory, "tasks.mjs"), "export default { double: ({ payload }) => payload * 2 };\n");
  const worker = new KronProcess(["worker", "start", "tasks.mjs", ...here], {
    cwd: directory,
    env: { KRON_TOKEN: token },
  });
  await outputs.print(["enqueue", "double", "5", "--id", "job", "--wait", ...here]);
  await outputs.print(["timer", "history", "job", ...here]);
  await outputs.print(["timer", "add", "waits", "--every", "1h", "--task", "missing", ...here]);
  await outputs.print(["timer", "trigger", "waits", ...here]);
  await outputs.print(["search", ...here]);
  await outputs.print(["run", "list", ...here]);
  await outputs.print(["events", ...here]);
  worker.child.kill();
  await worker.ended();
  await outputs.print(["server", "status", ...here]);
  await outputs.print(["server", "nodes", ...here]);
  await outputs.print(["server", "transfer", "1", ...here]);
  await outputs.print(["server", "leave", "7", ...here]);
  await outputs.print(["server", "shutdown", ...here]);
  await server.ended();
}
