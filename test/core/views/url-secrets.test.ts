import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { redactUrl } from "../../../src/core/views/redact.ts";
import { redactCommandLine } from "../../../src/core/views/redact-text.ts";
import { secretsInUrl } from "../../../src/core/views/url-secrets.ts";
import { suite } from "../../support/suite.ts";

const test = suite("secrets in a URL");

const reference = (name: string): string => `\${env:${name}}`;

test("finds the tokens that webhooks and monitors put in a path", () => {
  for (const token of [
    "q8Zr2LxV7mT4kP9sW1nB6yHc",
    "5bf66975-d4c7-4bf5-bcc8-b8d8a82ea278",
    "c2354d53d2",
    "b7x2kq",
    "bot123456:ABC-DEF1234ghIkl",
    "1f3g-9k2l-7h4d",
    "qwhdkzpvmxnrtlbgsjcyfeau",
    "123456789012345678",
  ]) {
    const url = `https://example.com/hooks/${token}/start`;
    assert.deepEqual([redactUrl(url), secretsInUrl(url)], ["https://example.com/hooks/[redacted]/start", [token]]);
  }
});

test("finds random tokens in every common alphabet", () => {
  for (let seed = 0; seed < 2_000; seed++) {
    const bytes = createHash("sha256").update(String(seed)).digest().subarray(0, 16);
    for (const token of [bytes.toString("hex"), bytes.toString("base64url")])
      assert.deepEqual(secretsInUrl(`https://example.com/${token}`), [token]);
  }
});

test("leaves words, short numbers, hosts, and references alone", () => {
  for (const url of [
    "https://a1b2c3d4e5.example.com:8443",
    "https://example.com/api/v2/cron/send-weekly-digest-emails",
    "https://example.com/v1beta1/oauth2/k8s/sendMessage/RebuildIndex/API",
    "https://example.com/users/48213/reports/2027-01-05/caf%C3%A9_menu.tar.gz#top",
    `https://example.com/hooks/${reference("S3_HOOK2B")}?key=${reference("KEY")}&empty=`,
    reference("URL"),
  ]) {
    assert.strictEqual(redactUrl(url), url);
  }
});

test("hides query values and a token in the fragment, and hiding twice changes nothing", () => {
  const redacted = redactUrl("https://example.com/a#x9Yz81Kq?page=1&bare");
  assert.strictEqual(redacted, "https://example.com/a#[redacted]?page=[redacted]&[redacted]");
  assert.strictEqual(redactUrl(redacted), redacted);
});

test("hides the same paths in a command line", () => {
  assert.strictEqual(
    redactCommandLine(`backup && curl -fsS "https://example.com/ping/c2354d53d2/$STATUS"; echo done`),
    `backup && curl -fsS "https://example.com/ping/[redacted]/$STATUS"; echo done`,
  );
});

test.run();
