/**
 * A backlog that's larger than memory, in real processes. `KRON_BACKLOG_MB` sets its size, and the failovers use half
 * of that.
 *
 * Every process gets the heap that Node.js chooses in a 512 MB container, and fails the test if the memory that the
 * kernel couldn't reclaim from it ever comes close to that limit.
 */

import { ok, strictEqual } from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../../src/system/disk-space.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { allocatePeers } from "../support/modes.ts";
import type { KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import type { Command } from "./backlog-app.ts";

const backlogBytes = Number(process.env.KRON_BACKLOG_MB ?? 1_000) * 1e6;
/** Leaves room for Node's own code, and for the child process that verifies an LMDB file. */
const limitMb = 512 - 64;
const maxWaitingMb = 200;
/** V8 sizes the young generation from the machine's memory too: 3 MB in such a container, and up to 192 outside one. */
const heapFlags = ["--max-old-space-size=256", "--max-semi-space-size=1"];
const timeoutMs = 900_000;

const test = suite("a backlog on disk", timeoutMs);
test.skipRest(process.platform === "linux" ? undefined : "memory is measured through /proc");

let directory = "";
const running = new Set<LimitedProcess>();

/** A Node.js process whose memory is sampled. */
class LimitedProcess {
  readonly #name: string;
  readonly #child: ChildProcess;
  readonly #exit: Promise<unknown[]>;
  #peakMb = 0;
  #output = "";

  constructor(name: string, script: string, args: readonly string[]) {
    const env = { ...process.env, TMPDIR: directory };
    const child = fork(repositoryPath(script), args, { execArgv: heapFlags, env, silent: true });
    killOnExit(child);
    running.add(this);
    for (const stream of [child.stdout, child.stderr]) stream?.on("data", (text) => this.#onOutput(String(text)));

    const sampler = setInterval(() => {
      this.#peakMb = Math.max(this.#peakMb, memoryMb(child, "RssAnon"));
    }, 20);
    this.#name = name;
    this.#child = child;
    this.#exit = once(child, "exit").finally(() => clearInterval(sampler));
  }

  #onOutput(text: string): void {
    this.#output += text;
  }

  get residentMb(): number {
    return memoryMb(this.#child, "VmRSS");
  }

  async ask(command: Command): Promise<number> {
    this.#child.send(command);
    const answer = await Promise.race([once(this.#child, "message"), this.#exit.then(() => undefined)]);
    ok(answer !== undefined, `${this.#name} exited during ${command.kind}: ${this.#output}`);
    return answer[0];
  }

  async exited(expected: 0 | "SIGKILL"): Promise<void> {
    const [code, signal] = await this.#exit;
    running.delete(this);
    process.stdout.write(`${this.#name}: peak of ${this.#peakMb} MB\n`);

    strictEqual(code ?? signal, expected, this.#output);
    ok(this.#peakMb <= limitMb, `${this.#name} used ${this.#peakMb} MB`);
  }

  kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    return this.exited("SIGKILL");
  }
}

/** Returns one measure of a process's memory, or 0 once it has exited. */
function memoryMb({ pid }: ChildProcess, field: "RssAnon" | "VmRSS"): number {
  try {
    const kibibytes = new RegExp(`${field}:\\s*(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
    return Math.round((Number(kibibytes ?? 0) * 1_024) / 1e6);
  } catch {
    return 0;
  }
}

function startApp(name: string, options: KronOptions): LimitedProcess {
  return new LimitedProcess(name, "dist/test/capacity/backlog-app.js", [JSON.stringify(options)]);
}

function runCommand(location: string, ...args: string[]): Promise<void> {
  const flag = location.startsWith("postgres") ? "--store" : "--data-dir";
  return new LimitedProcess(`kron ${args[0]}`, "dist/lib/kron.js", [...args, flag, location]).exited(0);
}

function createLedger(count: number): string {
  const ledger = join(directory, "ledger");
  writeFileSync(ledger, Buffer.alloc(count));
  return ledger;
}

async function drain(app: LimitedProcess, ledger: string): Promise<void> {
  await app.ask({ kind: "work", ledger });
  await until(async () => (await app.ask({ kind: "countPending" })) === 0, "the backlog has drained", timeoutMs);
  strictEqual(readFileSync(ledger).indexOf(0), -1, "every job ran, with its payload intact");
}

function findLeader(apps: readonly LimitedProcess[]): Promise<LimitedProcess> {
  const find = async (): Promise<LimitedProcess | undefined> => {
    const answers = await Promise.all(apps.map((app) => app.ask({ kind: "isLeader" })));
    return apps[answers.indexOf(1)];
  };
  return until(find, "there's a leader", timeoutMs);
}

test.beforeEach(() => {
  directory = mkdtempSync(join(scratchDirectory(), "kron-backlog-"));
});

test.afterEach(async () => {
  try {
    await Promise.all([...running].map((app) => app.kill()));
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  }
});

for (const snapshot of ["file", "lmdb"] as const) {
  test(`survives crashes, and can be backed up, cleared, and drained (${snapshot})`, async () => {
    const dataDir = join(directory, "data");
    const producer = startApp("enqueue", { dataDir, snapshot });
    const count = await producer.ask({ kind: "enqueue", bytes: backlogBytes });
    await producer.kill();

    const backup = join(directory, "backup");
    const copy = join(directory, "copy");
    await runCommand(dataDir, "doctor");
    await runCommand(dataDir, "backup", backup);
    await runCommand(copy, "restore", backup);
    rmSync(backup);

    // A checkpoint moves the copy to this backend.
    const restored = startApp("restored", { dataDir: copy, snapshot });
    strictEqual(await restored.ask({ kind: "countPending" }), count);
    await restored.ask({ kind: "checkpoint" });
    await restored.kill();

    await runCommand(copy, "queue", "clear", "webhook");
    const cleared = startApp("cleared", { dataDir: copy, snapshot });
    strictEqual(await cleared.ask({ kind: "countPending" }), 0);
    await cleared.ask({ kind: "shutdown" });
    await cleared.kill();
    rmSync(copy, { recursive: true });

    const restarted = startApp("first half", { dataDir, snapshot });
    strictEqual(await restarted.ask({ kind: "countPending" }), count);
    await until(
      () => restarted.residentMb <= maxWaitingMb,
      () => `the RSS has settled, but it's ${restarted.residentMb} MB`,
      60_000,
    );
    process.stdout.write(`RSS with ${count} jobs waiting: ${restarted.residentMb} MB\n`);

    const ledger = createLedger(count);
    await restarted.ask({ kind: "work", ledger, crashAfter: count / 2 });
    await restarted.exited("SIGKILL");
    await drain(startApp("second half", { dataDir, snapshot }), ledger);
  });
}

test("a cluster fails over, and a blank node catches up from a snapshot", async () => {
  const peers = await allocatePeers("n0", "n1", "n2");
  const startNode = (id: string): LimitedProcess =>
    startApp(id, { dataDir: join(directory, id), cluster: { id, peers, secret: clusterSecret } });
  const nodes = Object.keys(peers).map(startNode);
  const count = await (await findLeader(nodes)).ask({ kind: "enqueue", bytes: backlogBytes / 2 });

  const leader = await findLeader(nodes);
  await leader.kill();
  const successor = await findLeader(nodes.filter((node) => node !== leader));
  strictEqual(await successor.ask({ kind: "countPending" }), count);

  const id = `n${nodes.indexOf(leader)}`;
  rmSync(join(directory, id), { recursive: true });
  await successor.ask({ kind: "checkpoint" });
  const blank = startNode(id);
  const takeOver = async (): Promise<boolean> => {
    if ((await blank.ask({ kind: "isLeader" })) === 1) return true;
    await kronAsync(["cluster", "transfer", id, "--data-dir", join(directory, id)]);
    return false;
  };
  await until(takeOver, "the blank node leads", timeoutMs);
  await drain(blank, createLedger(count));
});

test.skipRest(postgresMissing);

test("PostgreSQL fails over, to a standby and then from a snapshot", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    const options = { store: server.url };
    const leader = await findLeader([startApp("leader", options)]);
    const follower = startApp("follower", options);
    await follower.ask({ kind: "countPending" });
    const count = await leader.ask({ kind: "enqueue", bytes: backlogBytes / 2 });

    await leader.kill();
    await findLeader([follower]);
    strictEqual(await follower.ask({ kind: "countPending" }), count);

    await follower.ask({ kind: "checkpoint" });
    await follower.kill();
    const successor = startApp("successor", options);
    await drain(successor, createLedger(count));
    await successor.kill();
  } finally {
    await server.remove();
  }
});

test("moves to PostgreSQL and back", async () => {
  const [dataDir, backup] = [join(directory, "data"), join(directory, "backup")];
  const producer = startApp("enqueue", { dataDir });
  const count = await producer.ask({ kind: "enqueue", bytes: backlogBytes });
  await producer.kill();
  await runCommand(dataDir, "backup", backup);
  rmSync(dataDir, { recursive: true });

  const server = await PostgresServer.start("fsync=off");
  try {
    await runCommand(server.url, "restore", backup);
    const moved = startApp("on PostgreSQL", { store: server.url });
    strictEqual(await moved.ask({ kind: "countPending" }), count);
    await moved.kill();
    await runCommand(server.url, "backup", backup, "--force");
  } finally {
    await server.remove();
  }

  await runCommand(dataDir, "restore", backup);
  await drain(startApp("moved back", { dataDir }), createLedger(count));
});

test.run();
