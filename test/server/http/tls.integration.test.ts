/** TLS versions, client certificates, and certificate renewal on a running server. */

import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import * as assert from "uvu/assert";
import { isKronError } from "../../../src/primitives/errors.ts";
import {
  type Credentials,
  currentCredentials,
  readCredentials,
  watchCredentials,
} from "../../../src/server/http/node-server.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";
import { repositoryPath } from "../../tooling/source-files.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("HTTPS");

const pathOf = (name: string): string => repositoryPath(`test/data/tls/${name}.pem`);
const pem = (name: string): Buffer => readFileSync(pathOf(name));

function filesOf(name: string, requiresClient = false) {
  return { certPath: pathOf(name), keyPath: pathOf(`${name}.key`), caPath: pathOf("ca"), requiresClient };
}

interface Secured {
  readonly status: number | undefined;
  readonly protocol: string | null;
  /** The common name in the server's certificate. */
  readonly name: unknown;
}

/** Sends one request over TLS. Rejects if the handshake fails. */
function askSecurely({ port }: HttpRig, options: object = {}): Promise<Secured> {
  return new Promise((resolve, reject) => {
    const sent = request({ host: "localhost", port, path: "/healthz", agent: false, ca: pem("ca"), ...options });
    sent.once("error", reject);
    sent.once("response", (response) => {
      const socket = response.socket as TLSSocket;
      const answer = { protocol: socket.getProtocol(), name: socket.getPeerCertificate().subject.CN };
      response.resume().once("end", () => resolve({ status: response.statusCode, ...answer }));
    });
    sent.end();
  });
}

async function withRig(credentials: Credentials, work: (rig: HttpRig) => Promise<void>): Promise<void> {
  const rig = await startRig({ credentials });
  try {
    await work(rig);
  } finally {
    await rig.close();
  }
}

async function isRefused(asked: Promise<unknown>): Promise<boolean> {
  return await asked.then(
    () => false,
    () => true,
  );
}

test("a server with a certificate accepts only TLS 1.3", () =>
  withRig(readCredentials(filesOf("server")), async (rig) => {
    assert.equal(await askSecurely(rig), { status: 200, protocol: "TLSv1.3", name: "server" });
    assert.ok(await isRefused(askSecurely(rig, { maxVersion: "TLSv1.2" })));
    assert.ok(await isRefused(rig.ask("GET", "/healthz")), "plain HTTP");
    const offer = { connection: "Upgrade", upgrade: "h2c" };
    assert.is((await askSecurely(rig, { headers: offer })).status, 200, "with an Upgrade header");
  }));

test("a required client certificate must be signed by the configured CA", () =>
  withRig(readCredentials(filesOf("server", true)), async (rig) => {
    const known = { cert: pem("client"), key: pem("client.key") };
    assert.is((await askSecurely(rig, known)).status, 200);
    assert.ok(await isRefused(askSecurely(rig)), "no certificate");
    assert.ok(
      await isRefused(askSecurely(rig, { cert: pem("stranger"), key: pem("stranger.key") })),
      "a certificate from another CA",
    );
  }));

test("reloads renewed certificates while running and ignores invalid ones", async () => {
  const folder = mkdtempSync(join(tmpdir(), "kron-tls-"));
  const files = { ...filesOf("server"), certPath: join(folder, "cert.pem"), keyPath: join(folder, "key.pem") };
  const put = (name: string): void => {
    copyFileSync(pathOf(name), files.certPath);
    copyFileSync(pathOf(`${name}.key`), files.keyPath);
  };
  const clock = new VirtualClock();
  const told: string[] = [];
  const tell = (_fields: object, message: string): void => void told.push(message);
  const logger = { debug: tell, info: tell, warn: tell, error: tell };
  const debug = (): void => undefined;
  put("server");
  await withRig(readCredentials(files), async (rig) => {
    const current = currentCredentials(files, { clock, logger: { debug, info: debug, warn: debug, error: debug } });
    const stop = watchCredentials(files, (credentials) => rig.server.renew(credentials), { clock, logger });
    await clock.advance(60_000);
    assert.equal(told, []);
    writeFileSync(files.certPath, "nothing");
    await clock.advance(60_000);
    assert.equal(told, ["Cannot load the new TLS certificate; still using the old one"]);
    assert.is((await askSecurely(rig)).name, "server");
    assert.equal(current().cert, pem("server"));
    put("renewed");
    assert.equal(current().cert, pem("server"), "the files aren't reread for every connection");
    await clock.advance(60_000);
    assert.is(told[1], "Reloaded the TLS certificate");
    assert.is((await askSecurely(rig)).name, "renewed");
    assert.equal(current().cert, pem("renewed"));
    stop();
  });
  rmSync(folder, { recursive: true });
});

test("rejects a key that doesn't match the certificate", () => {
  try {
    readCredentials({ ...filesOf("server"), keyPath: pathOf("client.key") });
    assert.unreachable();
  } catch (error) {
    assert.ok(isKronError(error, "KRON_TLS_INVALID"));
  }
});

test.run();
