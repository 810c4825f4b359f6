/** TLS versions, client certificates, and certificate renewal on a running server. */

import { copyFileSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { type Credentials, readCredentials, watchCredentials } from "../../../src/server/http/tls-credentials.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("HTTPS");

const pathOf = (name: string): string => repositoryPath(`test/data/tls/${name}.pem`);
const pem = (name: string): Buffer => readFileSync(pathOf(name));

function filesOf(name: string, requiresClientCert = false) {
  return { certPath: pathOf(name), keyPath: pathOf(`${name}.key`), caPath: pathOf("ca"), requiresClientCert };
}

interface TlsResponse {
  readonly status: number | undefined;
  readonly protocol: string | null;
  /** The common name in the server's certificate. */
  readonly name: unknown;
}

/** Sends one request over TLS. Rejects if the handshake fails. */
function requestOverTls({ port }: HttpRig, options: object = {}): Promise<TlsResponse> {
  return new Promise((resolve, reject) => {
    const sent = request({ host: "localhost", port, path: "/healthz", agent: false, ca: pem("ca"), ...options });
    sent.once("error", reject);
    sent.once("response", (response) => {
      const socket = response.socket as TLSSocket;
      const details = { protocol: socket.getProtocol(), name: socket.getPeerCertificate().subject.CN };
      response.resume().once("end", () => resolve({ status: response.statusCode, ...details }));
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

async function isRejected(pending: Promise<unknown>): Promise<boolean> {
  return await pending.then(
    () => false,
    () => true,
  );
}

test("a server with a certificate accepts only TLS 1.3", () =>
  withRig(readCredentials(filesOf("server")), async (rig) => {
    assert.equal(await requestOverTls(rig), { status: 200, protocol: "TLSv1.3", name: "server" });
    assert.ok(await isRejected(requestOverTls(rig, { maxVersion: "TLSv1.2" })));
    assert.ok(await isRejected(rig.send("GET", "/healthz")), "plain HTTP");
    const offer = { connection: "Upgrade", upgrade: "h2c" };
    assert.is((await requestOverTls(rig, { headers: offer })).status, 200, "with an Upgrade header");
  }));

test("a required client certificate must be signed by the configured CA", () =>
  withRig(readCredentials(filesOf("server", true)), async (rig) => {
    const known = { cert: pem("client"), key: pem("client.key") };
    assert.is((await requestOverTls(rig, known)).status, 200);
    assert.ok(await isRejected(requestOverTls(rig)), "no certificate");
    assert.ok(
      await isRejected(requestOverTls(rig, { cert: pem("stranger"), key: pem("stranger.key") })),
      "a certificate from another CA",
    );
  }));

test("reloads renewed certificates while running and ignores invalid ones", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kron-tls-"));
  const files = { ...filesOf("server"), certPath: join(directory, "cert.pem"), keyPath: join(directory, "key.pem") };
  const put = (name: string): void => {
    copyFileSync(pathOf(name), files.certPath);
    copyFileSync(pathOf(`${name}.key`), files.keyPath);
  };
  const clock = new VirtualClock();
  const messages: string[] = [];
  const record = (_fields: object, message: string): void => void messages.push(message);
  const logger = { debug: record, info: record, warn: record, error: record };
  put("server");
  await withRig(readCredentials(files), async (rig) => {
    const stop = watchCredentials(files, (credentials) => rig.server.updateCredentials(credentials), { clock, logger });
    await clock.advance(60_000);
    assert.equal(messages, []);
    writeFileSync(files.certPath, "nothing");
    await clock.advance(60_000);
    assert.equal(messages, ["Cannot load the new TLS certificate; still using the old one"]);
    assert.is((await requestOverTls(rig)).name, "server");
    put("renewed");
    await clock.advance(60_000);
    assert.is(messages[1], "Reloaded the TLS certificate");
    assert.is((await requestOverTls(rig)).name, "renewed");
    stop();
  });
  rmSync(directory, { recursive: true });
});

test("keeps the old certificate while its path can't be resolved, and logs the error once", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kron-tls-"));
  const files = { ...filesOf("server"), certPath: join(directory, "cert.pem") };
  const linkTo = (target: string): void => {
    rmSync(files.certPath, { force: true });
    symlinkSync(target, files.certPath);
  };
  const clock = new VirtualClock();
  const errors: object[] = [];
  const logger = { ...quiet, error: (fields: object) => void errors.push(fields) };
  const renewed: Credentials[] = [];
  linkTo(pathOf("server"));
  const stop = watchCredentials(files, (credentials) => renewed.push(credentials), { clock, logger });
  // A link to itself fails with ELOOP, even for root.
  linkTo(files.certPath);
  await clock.advance(60_000);
  assert.equal([errors.length, renewed.length], [1, 0]);
  linkTo(pathOf("server"));
  await clock.advance(60_000);
  assert.equal([errors.length, renewed.length], [1, 1]);
  stop();
  rmSync(directory, { recursive: true });
});

test("rejects a key that doesn't match the certificate", () => {
  try {
    readCredentials({ ...filesOf("server"), keyPath: pathOf("client.key") });
    assert.unreachable();
  } catch (error) {
    assert.ok(isKronError(error, "KRON_TLS_INVALID"));
  }
});

test("retries a failed reload even if the files don't change again", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kron-tls-"));
  const files = { ...filesOf("server"), certPath: join(directory, "cert.pem") };
  const clock = new VirtualClock();
  let attempts = 0;
  const renew = (): void => {
    attempts += 1;
    if (attempts === 1) throw new Error("EMFILE");
  };
  const stop = watchCredentials(files, renew, { clock, logger: quiet });
  copyFileSync(pathOf("server"), files.certPath);
  await clock.advance(60_000);
  stop();
  rmSync(directory, { recursive: true });
  assert.is(attempts, 2);
});

test.run();
