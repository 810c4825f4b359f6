import * as assert from "uvu/assert";
import { redactValue } from "../../../src/core/views/redact.ts";
import { isSecretName, redactErrorText, redactedPlaceholder } from "../../../src/core/views/redact-text.ts";
import { suite } from "../../support/suite.ts";

const test = suite("secret redaction");

// A reference to a secret isn't itself secret.
const reference = (name: string): string => `\${env:${name}}`;

test("isSecretName() recognizes common secret names", () => {
  for (const name of [
    "PASSWORD",
    "db_passwd",
    "API_KEY",
    "apiKey",
    "authorization",
    "x-auth",
    "Set-Cookie",
    "SENTRY_DSN",
  ])
    assert.ok(isSecretName(name), name);
  for (const name of ["PATH", "HOME", "monkey", "author", "accept", "keyboard", "command"])
    assert.not(isSecretName(name), name);
});

test("redactValue() hides properties with secret names at any depth", () => {
  const options = {
    env: { PGPASSWORD: "hunter2", PATH: "/bin", TOKEN: `${reference("TOKEN")}` },
    http: {
      url: "https://h/",
      headers: { authorization: "Bearer abc", "x-api-key": `${reference("KEY")}`, cookie: `Bearer ${reference("C")}` },
    },
    payload: { list: [{ secret: 1 }, { open: 1 }], token: null, data: new Uint8Array([1]) },
  };
  assert.equal(redactValue(options), {
    env: { PGPASSWORD: redactedPlaceholder, PATH: "/bin", TOKEN: `${reference("TOKEN")}` },
    http: {
      url: "https://h/",
      headers: {
        authorization: redactedPlaceholder,
        "x-api-key": `${reference("KEY")}`,
        cookie: `Bearer ${reference("C")}`,
      },
    },
    payload: { list: [{ secret: redactedPlaceholder }, { open: 1 }], token: null, data: new Uint8Array([1]) },
  });
  assert.is(redactValue("x", "password"), redactedPlaceholder);
  assert.is(redactValue(undefined, "password"), undefined);
});

test("redactValue() hides passwords in URLs and arguments", () => {
  const texts: readonly (readonly [string, string])[] = [
    ["postgres://ada:hunter2@db/x", `postgres://ada:${redactedPlaceholder}@db/x`],
    ["https://h/?a=1&token=abc#f", `https://h/?a=1&token=${redactedPlaceholder}#f`],
    [`https://h/?token=${reference("T")}`, `https://h/?token=${reference("T")}`],
    ["PGPASSWORD=abc pg_dump --file x", `PGPASSWORD=${redactedPlaceholder} pg_dump --file x`],
    ["curl --password 'a b' --user-agent x", `curl --password ${redactedPlaceholder} --user-agent x`],
    [`x --token=${reference("T")} --verbose --out=/tmp/x`, `x --token=${reference("T")} --verbose --out=/tmp/x`],
    ["mail -s key x", "mail -s key x"],
  ];
  for (const [text, expected] of texts) assert.is(redactValue(text), expected);
});

test("redactValue() hides the argument after a secret flag", () => {
  const command = ["curl", "--token", "abc", "--password", "--verbose", "x", "-pwd", "y", 5];
  assert.equal(redactValue(command), [
    ...["curl", "--token", redactedPlaceholder, "--password", "--verbose", "x", "-pwd", redactedPlaceholder, 5],
  ]);
});

test("redactErrorText() removes tokens, URL paths and command lines", () => {
  for (const text of [
    'Headers.append: "Bearer hunter2\nx" is an invalid header value.',
    "Rejected Basic dXNlcjphunter2==",
    'Refused: {"user":"ada","password":"a \\" hunter2"}',
    'Refused: {"password": "hunter2 and mo…',
    'exit code 1: "{\\"api_key\\":\\"hunter2\\"}"',
    "{ options: { token: 'hunter2' } }",
    "X-Api-Key: hunter2",
    "DB_PASS=hunter2",
    'dsn="host=db password=hunter2"',
    "No such key sk_live_0123456789hunter2",
    "Cannot reach postgres://app:hunter2/8Zq@db/app",
    "Cannot reach postgres://app:hunter2…",
    "POST https://hooks.example.org/services/T0/hunter2, got 404",
    "GET https://hunter2@example.org",
    "Error: Command failed: mysqldump -phunter2 shop\n    at run",
    "Command failed with exit code 1: curl -u bob:hunter2",
  ]) {
    assert.not.match(redactErrorText(text), "hunter2");
  }
  assert.is(redactErrorText("GET https://example.org:8443/a?b, got 503"), "GET https://example.org:8443/…, got 503");
});

test("redactErrorText() leaves ordinary errors and stack traces alone", () => {
  for (const text of [
    "Unexpected token: end of input",
    "Basic validation failed for session: connection refused",
    "Error: No route\n    at send (file:///srv/app/token.js:120:15)",
  ]) {
    assert.is(redactErrorText(text), text);
  }
});

test.run();
