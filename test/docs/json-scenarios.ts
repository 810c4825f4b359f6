/** Scenarios that together exercise every command that prints JSON. */

import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ok } from "uvu/assert";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { jobActionNames } from "../../src/contract/operations/fields.ts";
import { timerChanges } from "../../src/contract/operations.ts";
import { exampleNow } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import type { JsonOutputs } from "./json-outputs.ts";

const app = `
import { kron } from ${JSON.stringify(repositoryPath("dist/lib/index.js"))};
await kron.schedule("quick", { every: "1h" }, ({ log, progress, payload }) => {
  log.info("started", { payload });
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
  const targetArgs = ["--data-dir", dataDir, "--now", exampleNow];
  await outputs.print(["timer", "list", ...targetArgs]);
  await outputs.printLines(["timer", "list", ...targetArgs]);
  await outputs.print(["timer", "status", "nightly", ...targetArgs]);
  await outputs.print(["timer", "history", "flaky", ...targetArgs]);
  await outputs.printLines(["timer", "history", "fixed", ...targetArgs]);
  await outputs.print(["search", "-n", "5", ...targetArgs]);
  await outputs.printLines(["search", "dead", ...targetArgs]);
  await outputs.print(["timer", "next", "nightly", ...targetArgs]);
  await outputs.printLines(["timer", "next", "nightly", ...targetArgs]);
  await outputs.print(["pause", "--all", "--for", "2h", "--reason", "move", "--dry-run", ...targetArgs]);
  await outputs.print(["resume", "--all", "--dry-run", ...targetArgs]);
  await outputs.print(["explain", "30 3 * * *", "--tz", "Europe/Riga"]);
  await outputs.print(["health", ...targetArgs], 8);
  await outputs.print(["doctor", ...targetArgs]);
  await outputs.print(["journal", "verify", ...targetArgs]);
  await outputs.print(["journal", "dump", ...targetArgs]);
  await outputs.print(["journal", "repair", ...targetArgs]);
  await outputs.print(["config", "print", "--config", config, ...targetArgs]);
  await outputs.print(["sync", "--dry-run", "--config", config, ...targetArgs]);
  const notify = file("notify.json", '{"notify":[{"command":["true"]},{"task":"page"}]}');
  await outputs.print(["notify", "test", "--config", notify, ...targetArgs], 1);
  await outputs.print(["import", "crontab", crontab, "--dry-run", ...targetArgs]);
  await outputs.print(["import", "crontab", invalid, ...targetArgs], 2);
  await outputs.print(["import", invalid, ...targetArgs], 2);
  await outputs.printFailure(["timer", "status", "nigthly", ...targetArgs], 3);
  await outputs.print(["install-service", "--dry-run", ...targetArgs]);
  await outputs.print(["token", "create", "ci", "--role", "reader", ...targetArgs]);
  await outputs.print(["token", "list", ...targetArgs]);
  await outputs.printLines(["token", "list", ...targetArgs]);
  await outputs.print(["token", "revoke", "ci", ...targetArgs]);
  copyFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"), join(dataDir, "kron.audit.jsonl"));
  await outputs.print(["audit", "verify", ...targetArgs]);
  await outputs.print(["audit", "tail", "--no-follow", ...targetArgs]);
  await outputs.print(["audit", "query", ...targetArgs]);
  const backup = join(directory, "backup.kron");
  await outputs.print(["backup", backup, ...targetArgs]);
  await outputs.print(["restore", backup, "--data-dir", join(directory, "restored")]);
  await outputs.print(["migrate", ...targetArgs]);
  await outputs.print(["journal", "compact", ...targetArgs]);
  await outputs.print(["timer", "add", "added", "--every", "1h", "--http", "http://localhost:1/", ...targetArgs]);
  await outputs.print(["enqueue", "double", "5", "--id", "job", ...targetArgs]);
  await outputs.print(["job", "status", "job", ...targetArgs]);
  await outputs.print(["job", "update", "job", "--priority", "1", ...targetArgs]);
  await outputs.print(["enqueue", "double", "5", "--id", "watched", ...targetArgs]);
  await outputs.print(["job", "count", "--by", "error", ...targetArgs]);
  await outputs.printLines(["job", "count", "--by", "task", ...targetArgs]);
  await outputs.print(["job", "signal", "watched", "approval", ...targetArgs]);
  await outputs.print(["job", "cancel", "watched", ...targetArgs]);
  await outputs.print(["job", "watch", "watched", ...targetArgs], 1);
  const { stdout } = await kronAsync(["export", ...targetArgs]);
  await outputs.print(["import", "--data-dir", join(directory, "fresh"), file("export.jsonl", stdout)]);
}

/** Runs the PostgreSQL store commands. */
export async function printFromStore(outputs: JsonOutputs): Promise<void> {
  const server = await PostgresServer.start("fsync=off");
  const targetArgs = ["--store", server.url];
  try {
    await outputs.print(["store", "migrate", ...targetArgs]);
    await outputs.print(["store", "status", ...targetArgs]);
    await outputs.print(["store", "check", ...targetArgs], 6);
  } finally {
    await server.remove();
  }
}

/** Runs the commands that need a running supervised app, and records the events they cause. */
export async function printWithRuntime(outputs: JsonOutputs, directory: string): Promise<void> {
  const targetArgs = ["--data-dir", join(directory, "data")];
  writeFileSync(join(directory, "app.mjs"), app);
  const supervisor = new KronProcess(["supervise", "app.mjs", ...targetArgs], { cwd: directory });
  await supervisor.waitForStderr(/ready/);
  const follow = ["--jsonl", "events", "-f", ...targetArgs];
  const events = new KronProcess(follow);
  await outputs.print(["runtime", "status", ...targetArgs]);
  await outputs.print(["runtime", "trust-clock", ...targetArgs]);
  await outputs.print(["status", ...targetArgs]);
  for (const { verb, example } of timerChanges) {
    const [id, schedule] = verb === "remove" ? [verb, "--after"] : ["changed", "--every"];
    await outputs.print(["timer", "add", id, schedule, "1h", ...targetArgs, "--", "true"]);
    await outputs.print(["timer", verb, id, ...example, ...targetArgs]);
  }
  await outputs.print(["timer", "pause", "--all", "--dry-run", ...targetArgs]);
  await outputs.print(["timer", "trigger", "quick", "--wait", "--payload", "5", ...targetArgs]);
  await outputs.print(["timer", "trigger", "flaky", "--wait", ...targetArgs], 1);
  await outputs.print(["enqueue", "double", "5", "--wait", ...targetArgs]);
  await outputs.print(["queue", "pause", "double", "--for", "1h", "--reason", "outage", ...targetArgs]);
  await outputs.print(["queue", "update", "double", "--group", "acme", "--group-rate", "5/1s", ...targetArgs]);
  await outputs.print(["queue", "update", "double", "--concurrency", "2", "--rate", "10/1s", ...targetArgs]);
  await outputs.print(["queue", "list", ...targetArgs]);
  await outputs.printLines(["queue", "list", ...targetArgs]);
  await outputs.print(["queue", "clear", "double", "--dry-run", ...targetArgs]);
  await outputs.print(["queue", "resume", "double", ...targetArgs]);
  await outputs.print(["task", "list", ...targetArgs]);
  await outputs.printLines(["task", "list", ...targetArgs]);
  await outputs.print(["job", "retry", "--timer", "flaky", ...targetArgs]);
  await outputs.print(["timer", "status", "flaky", ...targetArgs]);
  const { jobId } = await outputs.print(["timer", "trigger", "endless", ...targetArgs]);
  await outputs.print(["job", "cancel", String(jobId), "--abort", ...targetArgs]);
  await outputs.print(["timer", "update", "changed", "--every", "2h", ...targetArgs]);
  await outputs.print(["timer", "add", "echo", "--every", "1h", ...targetArgs, "--", "echo", "hello"]);
  await outputs.print(["timer", "trigger", "echo", "--wait", ...targetArgs]);
  await outputs.print(["timer", "logs", "echo", ...targetArgs]);
  await outputs.print(["job", "logs", "echo", ...targetArgs]);
  await outputs.print(["enqueue", "double", "5", "--id", "ten", "--wait", ...targetArgs]);
  for (const id of ["ten", "echo"]) await outputs.print(["job", "status", id, ...targetArgs]);
  for (const args of [["list"], ["history", "ten"]]) {
    await outputs.print(["job", ...args, ...targetArgs]);
    await outputs.printLines(["job", ...args, ...targetArgs]);
  }
  for (const action of jobActionNames)
    await outputs.print(["job", action, "--state", "completed", "--dry-run", ...targetArgs]);
  await outputs.print(["logs", ...targetArgs]);
  await outputs.print(["reload", ...targetArgs]);
  await outputs.print(["restart", ...targetArgs]);
  await outputs.print(["doctor", ...targetArgs]);
  await outputs.print(["runtime", "shutdown", ...targetArgs]);
  await supervisor.exited();
  events.child.kill();
  await events.exited();
  // The process was killed, so its last line may be incomplete.
  const lines = events.stdout.slice(0, events.stdout.lastIndexOf("\n") + 1);
  ok(lines !== "", `kron events printed nothing: ${events.stderr}`);
  outputs.record(follow, lines);
}

/** Runs the commands that need a server and a worker. */
export async function printWithServer(outputs: JsonOutputs, directory: string): Promise<void> {
  const targetArgs = ["--data-dir", join(directory, "data")];
  const token = "shared-by-all-nodes";
  const cluster = ["--raft", "127.0.0.1:0", "--cluster-token", token];
  const server = new KronProcess(["server", "start", "--http", "127.0.0.1:0", ...cluster, ...targetArgs]);
  await server.waitForStdout(/listening/);
  writeFileSync(join(directory, "tasks.mjs"), "export default { double: ({ payload }) => payload * 2 };\n");
  const worker = new KronProcess(["worker", "start", "tasks.mjs", ...targetArgs], {
    cwd: directory,
    env: { KRON_TOKEN: token },
  });
  await outputs.print(["enqueue", "double", "5", "--id", "job", "--wait", ...targetArgs]);
  await outputs.print(["job", "history", "job", ...targetArgs]);
  await outputs.print(["timer", "add", "waits", "--every", "1h", "--task", "missing", ...targetArgs]);
  await outputs.print(["timer", "trigger", "waits", ...targetArgs]);
  await outputs.print(["search", ...targetArgs]);
  await outputs.print(["events", ...targetArgs]);
  worker.child.kill();
  await worker.exited();
  await outputs.print(["server", "status", ...targetArgs]);
  await outputs.print(["cluster", "status", ...targetArgs]);
  await outputs.print(["cluster", "transfer", "1", ...targetArgs]);
  await outputs.print(["cluster", "leave", "7", ...targetArgs]);
  await outputs.print(["server", "shutdown", ...targetArgs]);
  await server.exited();
}
