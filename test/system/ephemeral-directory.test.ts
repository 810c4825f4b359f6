import assert from "node:assert/strict";
import { type Machine, rejectEphemeralDirectory } from "../../src/system/ephemeral-directory.ts";
import { suite } from "../support/suite.ts";

const test = suite("ephemeral directory");

const production = { NODE_ENV: "production" };
const disk = { device: 1, isOverlay: false };
const layer = { device: 2, isOverlay: true };
const volume = { device: 3, isOverlay: false };
const laptop = { "/app": disk };
const docker = { "/.dockerenv": layer, "/app": layer };

type Files = Readonly<Record<string, typeof disk>>;

const check = (environment: Machine["environment"], files: Files, dataDir = "/app/.kron") =>
  rejectEphemeralDirectory(dataDir, { environment, fileSystemOf: (path) => files[path] });

const refused: Readonly<Record<string, Parameters<typeof check>>> = {
  Heroku: [{ DYNO: "worker.1" }, laptop],
  "Heroku, where an earlier start left the directory": [{ DYNO: "web.1" }, { ...laptop, "/app/.kron": disk }],
  Render: [{ RENDER_INSTANCE_ID: "srv-1" }, laptop],
  "Fly.io": [{ FLY_MACHINE_ID: "1" }, laptop],
  Railway: [{ RAILWAY_REPLICA_ID: "1" }, laptop],
  "a Cloud Run service": [{ K_SERVICE: "shop" }, laptop],
  "a Cloud Run worker pool": [{ CLOUD_RUN_WORKER_POOL: "shop" }, laptop],
  "Docker in production": [production, docker],
  "Podman in production": [production, { "/run/.containerenv": layer, "/app": layer }],
  "Kubernetes in production": [{ ...production, KUBERNETES_SERVICE_HOST: "cluster" }, { "/app": layer }],
};

const allowed: Readonly<Record<string, Parameters<typeof check>>> = {
  "a laptop": [{}, laptop],
  "a server in production": [production, laptop],
  "a router whose root is an overlay": [production, { "/app": layer }],
  "a virtual machine that was built from an image": [production, { "/.dockerenv": disk, "/app": disk }],
  "a development container": [{}, docker],
  "a production build in CI": [{ ...production, CI: "true" }, docker],
  "Heroku CI": [{ DYNO: "run.1", HEROKU_TEST_RUN_ID: "1" }, laptop],
  "Firebase's emulator": [{ K_SERVICE: "shop", FUNCTIONS_EMULATOR: "true" }, laptop],
  "an app directory that's a volume": [production, { ...docker, "/app": volume }],
  "a volume at .kron in a container": [production, { ...docker, "/app/.kron": volume }],
  "a volume at .kron on a platform": [{ FLY_MACHINE_ID: "1" }, { ...laptop, "/app/.kron": volume }],
  "a subdirectory of that volume": [{ DYNO: "web.1" }, { ...laptop, "/app/.kron": volume }, "/app/.kron/kron"],
};

for (const [name, args] of Object.entries(refused))
  test(`refuses ${name}`, () => assert.throws(() => check(...args), { code: "KRON_DIR_UNUSABLE" }));

for (const [name, args] of Object.entries(allowed))
  test(`allows ${name}`, () => assert.doesNotThrow(() => check(...args)));

test.run();
