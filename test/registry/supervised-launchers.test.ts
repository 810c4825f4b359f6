/** Deploys a TypeScript worker and web app under `kron supervise`, through the launchers that projects really use. */

import { readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { kron, kronJson } from "../bin/command-line.ts";
import { killAllSupervisors, Supervised } from "../supervisor/supervised.ts";
import { suite } from "../support/suite.ts";
import { UserProject } from "./user-project.ts";

const test = suite("supervised launchers", 600_000);

const project = new UserProject();
const pnpmPaths = new Map<string, string>();

/** It only listens for SIGINT, as an app that was written for pm2 does. */
const release = (version: number, port: number | undefined): string => `
  import { once } from "node:events";
  import { createServer } from "node:http";
  import { kron } from "kron-scheduler";

  const leaked: Buffer[] = [];
  console.log("app", process.pid, "generation", ${version});
  kron.task("leak", () => void leaked.push(Buffer.alloc(400e6, 1)));
  kron.task("export", { retry: { maxAttempts: 1, maxInterruptions: 1 } }, async ({ signal }) => {
    console.log("exporting in ${version}");
    if (${version} === 3) return "exported";
    await once(signal, "abort");
    console.log("cleaned up in ${version}");
    signal.throwIfAborted();
  });
  process.on("SIGINT", () => {
    console.log("closing ${version}");
    void kron.shutdown().then(() => process.exit());
  });

  ${port === undefined ? "" : `createServer((_, response) => response.end("${version}")).listen(${port}, "127.0.0.1");`}
  await kron.start();`;

const brokenRelease = 'await new Promise((resolve) => setTimeout(resolve, 1500)); throw new Error("No database");';

test("installs tsx and pnpm", () => {
  project.write({
    "package.json": { name: "user", type: "module", scripts: { start: "tsx app.ts" } },
    // npm installs the packages, and pnpm only starts the app.
    "pnpm-workspace.yaml": "verifyDepsBeforeRun: false\n",
  });
  project.install("tsx@4");
  for (const version of ["10", "12"])
    pnpmPaths.set(version, project.run(`npx -y -p pnpm@${version} -c 'command -v pnpm'`).trim());
});

for (const [command, kind] of [
  ["npm start", "worker"],
  ["npm start", "web app"],
  ["tsx app.ts", "worker"],
  ["npx tsx app.ts", "web app"],
  ["pnpm@10 start", "web app"],
  ["pnpm@12 start", "worker"],
] as const) {
  test(`${command} deploys a ${kind} with a job running, and rejects a broken release`, async () => {
    const port = kind === "web app" ? await freePort() : undefined;
    const supervised = await supervise(command, port);
    const attached = await supervised.kron();
    const deploy = (source: string): number | null => {
      project.write({ "app.ts": source });
      return kron(["reload", "--data-dir", supervised.dataDir]).exitCode;
    };

    await attached.enqueue("export", null, { id: "job" });
    await supervised.line(/exporting in 1/);
    is(deploy(brokenRelease), 1);
    equal(listedPids(supervised), [supervised.appPids[0]]);

    for (const version of [2, 3]) {
      is(deploy(release(version, port)), 0);
      for (const event of ["cleaned up in", "closing"]) await supervised.line(new RegExp(`${event} ${version - 1}`));
      await supervised.line(new RegExp(`exporting in ${version}`));
      if (port !== undefined) is(await (await fetch(`http://127.0.0.1:${port}`)).text(), String(version));
    }

    is((await attached.jobs.finished("job")).result, "exported");
    await supervised.stop();
    equal(linesMatching(supervised, /closing \d|killing/), ["closing 1", "closing 2", "closing 3"]);
  });
}

test("--max-memory measures the app", async () => {
  const supervised = await supervise("npm start", undefined, "--max-memory", "400MB");
  await (await supervised.kron()).enqueue("leak");
  await supervised.line(new RegExp(`pid ${supervised.appPid}\\) is using \\d+ MiB`));
  await supervised.line(/has replaced/);
  await supervised.stop();
});

test.skipRest(process.platform === "linux" ? undefined : "needs /proc");

test("a SIGTERM to every process lets the job clean up before the app closes", async () => {
  const supervised = await supervise("npm start", undefined);
  await (await supervised.kron()).enqueue("export");
  await supervised.line(/exporting in 1/);

  const [, , , group] = readFileSync(`/proc/${supervised.appPid}/stat`, "utf8").replace(/.*\)/, "").split(" ");
  supervised.signal("SIGTERM");
  process.kill(-Number(group), "SIGTERM");
  await supervised.stop(7);
  equal(linesMatching(supervised, /cleaned up|closing/), ["cleaned up", "closing"]);
});

test.after(killAllSupervisors);
test.run();

async function supervise(command: string, port: number | undefined, ...flags: string[]): Promise<Supervised> {
  project.write({ "app.ts": release(1, port) });
  const words = command.split(" ").map((word) => pnpmPaths.get(word.replace("pnpm@", "")) ?? word);
  const PATH = [join(project.directory, "node_modules", ".bin"), process.env.PATH].join(delimiter);
  const overrides = { script: words.pop() ?? "", cwd: project.directory, environment: { PATH } };

  const supervised = Supervised.start("x", ["--drain", "3s", ...flags, ...words], overrides);
  await supervised.line(/app-0 .*is ready/);
  await until(() => supervised.appPids.length === 1, "the app has printed its PID");
  return supervised;
}

/** The processes that `kron status` shows, apart from the supervisor and this test. */
function listedPids({ dataDir, pid: supervisorPid }: Supervised): number[] {
  const { processes } = kronJson(["status", "--data-dir", dataDir]) as { processes: { pid: number }[] };
  return processes.map(({ pid }) => pid).filter((pid) => pid !== process.pid && pid !== supervisorPid);
}

function linesMatching({ lines }: Supervised, pattern: RegExp): string[] {
  return lines.flatMap((line) => pattern.exec(line) ?? []);
}
