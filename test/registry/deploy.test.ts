/** Builds `examples/deploy`, and runs it with the commands, variables, mounts and probes that its files specify. */

import { execFileSync, spawnSync } from "node:child_process";
import { chmodSync, cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { blocksOf } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";
import { buildImage, Container, type ContainerSpec, type Image } from "./container.ts";

interface PodContainer {
  readonly command: readonly string[];
  readonly env: readonly { readonly name: string; readonly value?: string }[];
  readonly volumeMounts: readonly { readonly mountPath: string }[];
  readonly readinessProbe: { readonly httpGet: { readonly path: string } };
  readonly livenessProbe: { readonly httpGet: { readonly path: string } };
}

interface Workload {
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly replicas: number;
    readonly serviceName?: string;
    readonly template: { readonly spec: { readonly containers: readonly [PodContainer] } };
  };
}

interface ComposeService {
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly volumes: readonly string[];
}

const test = suite("deployment files", 300_000);
const root = scratchDirectory();
const context = join(root, "context");
const containers: Container[] = [];
let image: Image;
let postgres: PostgresServer | undefined;
let orderCount = 0;

test.afterEach(async () => {
  await Promise.all(containers.splice(0).map((container) => container.kill()));
  await postgres?.remove();
  postgres = undefined;
});

const canIsolate = spawnSync("unshare", ["--mount-proc", "--uts", "--pid", "--fork", "true"]).status === 0;
test.skipRest(canIsolate ? postgresMissing : "creating namespaces requires Linux and root");

test("the image builds", () => {
  const [packaging = ""] = blocksOf(readFileSync(repositoryPath("docs/operations/containers.md"), "utf8"), "sh");
  cpSync(repositoryPath("examples/deploy"), context, { recursive: true });
  execFileSync("sh", ["-ec", packaging.replace("../..", repositoryPath(""))], { cwd: context, stdio: "pipe" });
  execFileSync("npm", ["install", "--prefix", root, "js-yaml@4"], { stdio: "pipe" });

  image = buildImage(context, join(root, "image"));
});

test("a single container passes its health check, and keeps its jobs on the volume", async () => {
  const volumes = { "/app/data": join(scratchDirectory(), "data") };
  execFileSync("cp", ["-a", join(image.root, "app/data"), volumes["/app/data"]]);
  const first = await start({ hostname: "first", command: image.command, env: {}, volumes });
  await waitFor(first, "/readyz");
  await runBeside(first, image.healthCheck);
  const receipt = await placeOrder(first);

  await first.kill();
  is(await new Container(image, { ...first.spec, command: image.healthCheck }).exited(), 1);

  const second = await start({ ...first.spec, hostname: "second" });
  await waitFor(second, receipt, "completed");
  match(await runBeside(second, ["kron", "queue", "list"]), "send-receipt");
  is(await second.stop(), 0, second.stderr);
});

test("Compose: jobs wait for a worker, which cleans up after a crash", async () => {
  postgres = await PostgresServer.start("fsync=off");
  const { url } = postgres;
  const [{ services }] = readYaml<[{ services: Record<"web" | "worker", ComposeService> }]>("compose.yaml");
  const startService = (hostname: "web" | "worker") => {
    const { command, environment, volumes } = services[hostname];
    const env = Object.entries(environment).map(([name, value]) => [name, value.replace(/^postgres:.*/, url)]);
    return start({ hostname, command, env: Object.fromEntries(env), volumes: createVolumes(volumes) });
  };

  const web = await startService("web");
  await waitFor(web, "/readyz");
  const receipt = await placeOrder(web);

  const worker = await startService("worker");
  await waitFor(web, receipt, "completed");
  await runBeside(worker, image.healthCheck);

  // Another container that shares the volume must leave the worker's files alone.
  const listTemp = () => readdirSync(worker.spec.volumes["/tmp"] ?? "").filter((name) => name.startsWith("kron-"));
  const files = listTemp();
  match(await runBeside(worker, ["kron", "queue", "list"]), "send-receipt");
  equal(listTemp(), files);

  await worker.kill();
  const restarted = await start({ ...worker.spec, hostname: "recreated" });
  await waitFor(restarted, "/readyz");
  for (const container of [web, restarted]) is(await container.stop(), 0, container.stderr);
  equal(listTemp(), []);
});

test("Kubernetes with PostgreSQL: each job runs once during a rollout", async () => {
  postgres = await PostgresServer.start("fsync=off");
  const { url } = postgres;
  const [webTier, workers] = readYaml<[Workload, Workload]>("kubernetes/postgres.yaml");
  const startPod = async (workload: Workload, index: number) => {
    const pod = await start(createPod(workload, index, url));
    await waitForProbe(pod, workload, "readinessProbe");
    await waitForProbe(pod, workload, "livenessProbe");
    return pod;
  };
  const [web, old] = await Promise.all([startPod(webTier, 0), startPod(workers, 0)]);

  await assertOrdersRunOnce(web, async () => {
    const replacement = await startPod(workers, 1);
    is(await old.stop(), 0, old.stderr);
    match(await runBeside(replacement, ["kron", "queue", "list"]), "send-receipt");
  });
  equal(web.lines, []);
});

test("Kubernetes cluster: survives late DNS records, a rollout to new addresses, and a lost volume", async () => {
  const [workload] = readYaml<[Workload]>("kubernetes/cluster.yaml");
  const createNode = (index: number) => createPod(workload, index, "an-example-secret-for-local-use-only");
  const hosts = new Map<string, string>();
  const startPod = async (spec: ContainerSpec) => {
    // This is what `fsGroup` does.
    execFileSync("sh", ["-ec", "chgrp -R 1000 .; chmod -R g+rwX .; chmod 2775 ."], {
      cwd: spec.volumes["/app/data"] ?? root,
    });
    const address = `127.73.80.${containers.length + 1}`;
    const pod = await start(spec, address);
    await waitForProbe(pod, workload, "livenessProbe");

    hosts.set(spec.hostname, `${address} ${spec.hostname}.${workload.spec.serviceName}\n`);
    writeFileSync(join(image.root, "etc/hosts"), [...hosts.values()].join(""));
    return pod;
  };

  const first = await startPod(createNode(0));
  await first.waitForStderr(/Waiting for every node/);
  is((await request(first, "/readyz")).status, 503);
  const pods = [first];
  while (pods.length < workload.spec.replicas) pods.push(await startPod(createNode(pods.length)));
  for (const pod of pods) await waitForProbe(pod, workload, "readinessProbe");

  const waitForVoters = (pod: Container) =>
    until(async () => {
      // The command fails during an election.
      const status = await runBeside(pod, ["kron", "cluster", "status"]).catch(() => "");
      return status.match(/\b(leader|voter) .*\bok\b/g)?.length === pods.length;
    }, "every node is a healthy voter");
  await waitForVoters(first);

  for (const [index, pod] of [...pods.entries()].reverse()) {
    await assertOrdersRunOnce(pods.at(index - 1) ?? first, async () => {
      is(await pod.stop(), 0, pod.stderr);
      const hasLostVolume = index === 1;
      const replacement = await startPod(hasLostVolume ? createNode(index) : pod.spec);
      pods[index] = replacement;
      await waitForProbe(replacement, workload, "readinessProbe");
      await waitForVoters(replacement);
    });
  }
});

test.run();

function readYaml<Documents>(name: string): Documents {
  return createRequire(join(root, "package.json"))("js-yaml").loadAll(readFileSync(join(context, name), "utf8"));
}

function createVolumes(mountPoints: readonly string[]): Record<string, string> {
  const volumes = Object.fromEntries(mountPoints.map((path) => [path, scratchDirectory()]));
  for (const directory of Object.values(volumes)) chmodSync(directory, 0o777);
  return volumes;
}

/** Describes a pod with empty volumes. `secret` is the value of the Secret that it refers to. */
function createPod({ metadata, spec }: Workload, index: number, secret: string): ContainerSpec {
  const [{ command, env: variables, volumeMounts }] = spec.template.spec.containers;
  const env: Record<string, string> = {};
  for (const { name, value = secret } of variables)
    env[name] = value.replace(/\$\((\w+)\)/, (text, other: string) => env[other] ?? text);

  const volumes = createVolumes(volumeMounts.map(({ mountPath }) => mountPath));
  return { hostname: `${metadata.name}-${index}`, command, env, volumes };
}

async function start(spec: ContainerSpec, address = "127.0.0.1"): Promise<Container> {
  const env = { ...spec.env, HOST: address, PORT: String(await freePort()) };
  const container = new Container(image, { ...spec, env });
  containers.push(container);
  return container;
}

/** Runs a command with a container's variables and volumes, and returns its output. */
async function runBeside({ spec }: Container, command: readonly string[]): Promise<string> {
  const sidecar = new Container(image, { ...spec, command });
  is(await sidecar.exited(), 0, sidecar.stderr);
  return sidecar.lines.join("\n");
}

function request({ spec: { env } }: Container, path: string, method = "GET"): Promise<Response> {
  return fetch(`http://${env.HOST}:${env.PORT}${path}`, { method });
}

async function waitFor(container: Container, path: string, text = "OK"): Promise<void> {
  await until(
    async () => {
      is(container.child.exitCode, null, container.stderr);
      const response = await request(container, path).catch(() => undefined);
      return (await response?.text())?.includes(text);
    },
    () => `${container.spec.hostname} responds to ${path} with ${text}\n${container.stderr}`,
  );
}

function waitForProbe(pod: Container, { spec }: Workload, probe: "readinessProbe" | "livenessProbe"): Promise<void> {
  return waitFor(pod, spec.template.spec.containers[0][probe].httpGet.path);
}

/** Returns the path of the order's receipt. */
async function placeOrder(web: Container): Promise<string> {
  orderCount += 1;
  const response = await request(web, `/orders/${orderCount}`, "POST");
  is(response.status, 202, web.stderr);
  return response.headers.get("location") ?? "";
}

/** Places orders for as long as `disrupt` takes. */
async function assertOrdersRunOnce(web: Container, disrupt: () => Promise<void>): Promise<void> {
  let isDone = false;
  const disruption = disrupt().finally(() => {
    isDone = true;
  });
  const traffic = until(async () => {
    await waitFor(web, await placeOrder(web), "completed");
    return isDone;
  }, "the disruption is over");
  await Promise.all([disruption, traffic]);

  const sent = containers.flatMap(({ lines }) => lines.flatMap((line) => line.match(/order \d+/g) ?? []));
  equal(sent, [...new Set(sent)]);
}
