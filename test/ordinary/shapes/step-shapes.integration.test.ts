/** Every shape of handler ends the same way, wherever it runs. */

import { deepEqual } from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import type { Kron } from "../../../src/index.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { deploy, skipReasonOf } from "../../support/modes.ts";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { module, readEffects, runChild, runShape, type ShapePayload, shapes } from "./step-shapes.ts";

const test = suite("shapes of handlers with steps");
test.after(removeDirectories);

interface App {
  enqueue(task: string, payload: ShapePayload, options: object): Promise<{ readonly id: string }>;
  readonly jobs: Pick<Kron["jobs"], "get">;
}

/** Resolves to undefined while the job is still on its way. */
async function endOf({ jobs }: App, id: string): Promise<string | undefined> {
  const { state, hold, error } = (await jobs.get(id)) ?? {};
  if (hold !== undefined) return "held";
  if (state !== "dead") return state === "completed" ? state : undefined;
  if (error?.code === "KRON_STEP_SKIPPED") return "skipped";
  return error?.message === "503" ? "failed" : error?.message;
}

async function checkShapes(app: App): Promise<void> {
  const directory = freshDirectory();
  mkdirSync(directory);

  const run = async (name: string, index: number) => {
    const path = join(directory, String(index));
    writeFileSync(path, "");
    const { id } = await app.enqueue("shape", { name, path }, { retry: { maxAttempts: 3, base: 1 } });
    return { name, path, id };
  };

  const actual: Record<string, unknown> = {};
  for (const { name, path, id } of await Promise.all(Object.keys(shapes).map(run))) {
    // A held job may be tried again, so a second look could find it running.
    let end: string | undefined;
    await until(async () => {
      end = await endOf(app, id);
      return end !== undefined;
    }, `${name} has ended`);
    actual[name] = [end, readEffects(path).join(" ")];
  }
  deepEqual(
    actual,
    Object.fromEntries(Object.entries(shapes).map(([name, { end, effects }]) => [name, [end, effects]])),
  );
}

test("in a module", async () => {
  const { kron, close } = await deploy("embedded");
  await using _ = { [Symbol.asyncDispose]: close };
  kron.task("child", { module, export: "runChild" });
  kron.task("shape", { module, export: "runShape" });
  await checkShapes(kron);
});

test("on a Worker", async () => {
  const rig = new ServerRig();
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: adminToken });
  await using worker = new Worker(rig.address, { token: adminToken, logger: quiet });
  void worker.task("child", runChild).task("shape", runShape).run();
  await checkShapes(client);
});

for (const mode of ["embedded", "cluster follower", "postgres follower"] as const) {
  test.skipRest(skipReasonOf(mode));
  test(`inline, in ${mode} mode`, async () => {
    const { kron, close } = await deploy(mode);
    await using _ = { [Symbol.asyncDispose]: close };
    kron.task("child", runChild);
    kron.task("shape", runShape);
    await checkShapes(kron);
  });
}

test.run();
