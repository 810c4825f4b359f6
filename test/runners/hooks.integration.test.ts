import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { decodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import type { Notification } from "../../src/core/model/notification.ts";
import { encodePayload, encodeResult } from "../../src/core/model/payload.ts";
import { type NotifyOptions, parseNotify } from "../../src/core/options/notify-options.ts";
import type { AttemptHandle, AttemptResult, AttemptSpec, Heartbeat } from "../../src/ports.ts";
import { createBody, detectFormat, Heartbeats, HookRunner } from "../../src/runners/hooks.ts";
import { VirtualClock } from "../../src/testing.ts";
import { HookServer } from "../support/hook-server.ts";
import { suite } from "../support/suite.ts";

const test = suite("webhooks and heartbeats");
const text = "Kron: a_b has failed\n<!channel> & [x](y) @everyone";
const notification: Notification = { event: "dead", text, count: 3, firstAtMs: 1, lastAtMs: 2, subjects: [] };

async function send(
  rule: NotifyOptions,
  onStart?: (handle: AttemptHandle) => void,
  attempt = 1,
): Promise<AttemptResult> {
  const definition = decodeDefinition(parseNotify([rule])[0]?.[0]);
  const spec = {
    ...definition,
    payload: encodePayload(notification),
    idempotencyKey: "key",
    attempt,
  } as unknown as AttemptSpec;
  const runner = new HookRunner();
  const result = await new Promise<AttemptResult>((resolve) => {
    const handle = runner.start(spec, resolve);
    onStart?.(handle);
  });
  await runner.close();
  return result;
}

test("detects Slack, Discord and Teams from the webhook's host", () => {
  const hosts = [
    "hooks.slack.com",
    "discord.com",
    "prod-07.westeurope.logic.azure.com",
    "a1.b2.environment.api.powerplatform.com",
    "hooks.slack.com.example",
  ];
  assert.equal(
    hosts.map((host) => detectFormat(new URL(`https://${host}/x`))),
    ["slack", "discord", "json", "teams", "json"],
  );
});

test("an error message can't turn into a mention or a link", () => {
  assert.equal(createBody("slack", notification), {
    text: "Kron: a_b has failed\n&lt;!channel&gt; &amp; [x](y) @everyone",
    mrkdwn: false,
    unfurl_links: false,
    unfurl_media: false,
  });
  assert.equal(createBody("discord", notification), {
    content: "Kron: a\\_b has failed\n\\<!channel\\> & \\[x\\](y) @everyone",
    flags: 4,
    allowed_mentions: { parse: [] },
  });
  const long = createBody("discord", { ...notification, text: "_".repeat(1_500) }) as { content: string };
  assert.is(long.content.length, 2_000);
  const lines = Array.from({ length: 22 }, (_, n) => `timer${n}: ${"x".repeat(200)}`);
  const { content } = createBody("discord", { ...notification, text: lines.join("\n") }) as { content: string };
  assert.equal([content.length <= 2_000, content.match(/^timer\d+: /gm)?.length], [true, 22]);
  assert.match(
    JSON.stringify(createBody("teams", notification)),
    /^{"type":"message","attachments":\[{"contentType":"application\/vnd.microsoft.card.adaptive","content":{.*"type":"AdaptiveCard".*"type":"TextRun","text":"<!channel>/,
  );
});

test("keeps the dashboard link intact in every format, even in a message that's too long", () => {
  const url = "https://shop.example/kron#/run/a_b?run=run_1";
  const text = `${Array(22).fill("x".repeat(300)).join("\n")}\n${url}`;
  for (const format of ["slack", "discord", "google-chat", "teams"] as const) {
    assert.is(JSON.stringify(createBody(format, { ...notification, text, url })).split(url).length, 2, format);
  }
  assert.ok((createBody("discord", { ...notification, text, url }) as { content: string }).content.length <= 2_000);
});

test("posts the notification, with the URL and headers taken from environment variables", async () => {
  const hook = await HookServer.start();
  process.env.TEST_HOOK = hook.url;
  const reference = ["$", "{env:TEST_HOOK}"].join("");
  assert.equal(await send({ http: reference, headers: { "x-from": reference } }), {
    kind: "succeeded",
    ...encodeResult({ status: 200 }),
  });
  const [{ line, headers } = assert.unreachable() as never] = hook.calls;
  assert.equal([line, headers["x-from"], headers["idempotency-key"]], ["POST /s3cret", hook.url, "key"]);
  assert.equal(hook.notifications, [notification]);
});

test("a Teams card fits its size limit, and keeps every line", () => {
  for (const character of ["x", "東", "\u0001"]) {
    const text = Array.from({ length: 22 }, (_, n) => `timer${n}: ${character.repeat(2_000)}`).join("\n");
    const card = JSON.stringify(createBody("teams", { ...notification, text }));
    assert.equal([Buffer.byteLength(card) <= 28_000, card.match(/timer\d+: /g)?.length], [true, 22]);
  }
});

test("asks Discord to confirm that it saved the message", async () => {
  const hook = await HookServer.start();
  await send({ http: `${hook.url}?thread_id=7`, format: "discord" });
  assert.is(hook.calls[0]?.line, "POST /s3cret?thread_id=7&wait=true");
});

test("stops retrying a webhook that's gone", async () => {
  const hook = await HookServer.start();
  for (const [status, format, attempt, noRetry] of [
    [404, "discord", 1, true],
    [410, "json", 1, true],
    [404, "json", 1, undefined],
    [404, "json", 8, true],
    [500, "slack", 8, undefined],
  ] as const) {
    hook.respond = (response) => void response.writeHead(status).end();
    const result = (await send({ http: hook.url, format }, undefined, attempt)) as { error: { details: object } };
    assert.equal(result.error.details, { status, ...(noRetry && { noRetry }) });
  }
});

test("a failure never includes the URL or the response body", async () => {
  const hook = await HookServer.start();
  const failure = async (onStart?: (handle: AttemptHandle) => void): Promise<unknown[]> => {
    const { error } = (await send({ http: hook.url }, onStart)) as { error: Error & { details?: object } };
    return [error.message, error.details, error.cause];
  };
  hook.respond = (response) => void response.writeHead(429, { "retry-after": "30" }).end("Cannot POST /s3cret");
  assert.equal(await failure(), [
    "The webhook request failed with status 429",
    { status: 429, retryAfter: "30" },
    undefined,
  ]);
  const dates = { date: "Sun, 06 Nov 1994 08:49:37 GMT", "retry-after": "Sun, 06 Nov 1994 08:51:07 GMT" };
  hook.respond = (response) => void response.writeHead(429, dates).end();
  assert.equal((await failure())[1], { status: 429, retryAfter: "90" });
  hook.respond = (response) => void response.writeHead(302, { location: hook.url }).end();
  assert.equal(await failure(), ["The webhook request failed with status 302", { status: 302 }, undefined]);
  hook.respond = (response) => void response.destroy();
  assert.equal(await failure(), ["The webhook request failed: ECONNRESET", {}, undefined]);
  const hang = (handle: AttemptHandle): void => {
    hook.respond = () => handle.abort(new Error("Timed out"));
  };
  assert.equal(await failure(hang), ["Timed out", undefined, undefined]);
});

test("sends heartbeats in order, using the healthchecks.io and Sentry Crons protocols", async () => {
  const hook = await HookServer.start();
  const heartbeats = new Heartbeats(new VirtualClock("2026-01-01T00:00:00Z"), quiet);
  for (const [index, url] of [`${hook.url}/?create=1`, `${hook.url}/api/7/cron/import/key/`].entries()) {
    for (const step of ["start", "success", "failure"] as const)
      heartbeats.send({ url, step, timerId: "t", runKey: "one" });
    await hook.waitForCalls(3 * index + 3);
  }
  await heartbeats.close();
  const [uuid = "none"] =
    /[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-8[\da-f]{3}-[\da-f]{12}$/.exec(hook.calls[0]?.line ?? "") ?? [];
  assert.equal(
    hook.calls.map(({ line }) => line.replace(uuid, "ID")),
    [
      "POST /s3cret/start?create=1&rid=ID",
      "POST /s3cret?create=1&rid=ID",
      "POST /s3cret/fail?create=1&rid=ID",
      "GET /s3cret/api/7/cron/import/key/?check_in_id=ID&status=in_progress",
      "GET /s3cret/api/7/cron/import/key/?check_in_id=ID&status=ok",
      "GET /s3cret/api/7/cron/import/key/?check_in_id=ID&status=error",
    ],
  );
});

test("reports to Cronitor and Uptime Kuma in the query string, and never marks a start as up", async () => {
  const hook = await HookServer.start();
  for (const path of ["/p/key/nightly?env=prod", "/api/push/key?status=up&msg=OK&ping="]) {
    const heartbeats = new Heartbeats(new VirtualClock("2026-01-01T00:00:00Z"), quiet);
    const url = new URL(path, hook.url).href;
    for (const step of ["start", "success", "failure"] as const)
      heartbeats.send({ url, step, timerId: "t", runKey: "one" });
    await heartbeats.close();
  }
  assert.equal(
    hook.calls.map(({ line }) => line.replace(/series=[\w-]{36}/, "series=ID")),
    [
      "GET /p/key/nightly?env=prod&series=ID&state=run",
      "GET /p/key/nightly?env=prod&series=ID&state=complete",
      "GET /p/key/nightly?env=prod&series=ID&state=fail",
      "GET /api/push/key?status=up&msg=OK&ping=",
      "GET /api/push/key?status=down&msg=Failed&ping=",
    ],
  );
});

test("warns of a heartbeat that Healthchecks.io ignores with status 200", async () => {
  const hook = await HookServer.start();
  const warnings: string[] = [];
  for (const body of ["OK", "OK (not found)", "OK (rate limited)"]) {
    const clock = new VirtualClock("2026-01-01T00:00:00Z");
    const heartbeats = new Heartbeats(clock, { ...quiet, warn: () => void warnings.push(body) });
    hook.respond = (response) => void response.end(body);
    heartbeats.send({ url: hook.url, step: "success", timerId: "t", runKey: "one" });
    if (body !== "OK") await until(() => clock.advance("1s").then(() => warnings.includes(body)), "it has warned");
    // Otherwise, closing would wait for a retry.
    await Promise.all([heartbeats.close(), body === "OK" || clock.advance("1m")]);
  }
  assert.equal(warnings, ["OK (not found)", "OK (rate limited)"]);
});

test("Google Chat gets plain text with no mentions", () => {
  const format = detectFormat(new URL("https://chat.googleapis.com/v1/spaces/AAA/messages?key=k&token=t"));
  assert.equal(createBody(format, { ...notification, text: "hi <users/all>" }), { text: "hi ‹users/all›" });
});

test("times out a heartbeat that hangs, and drops stale ones", async () => {
  const hook = await HookServer.start();
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const warnings: string[] = [];
  const heartbeats = new Heartbeats(clock, { ...quiet, warn: (_, message) => void warnings.push(message) });
  const beat: Heartbeat = { url: hook.url, step: "start", timerId: "t", runKey: "one" };
  hook.respond = () => undefined;
  for (let n = 0; n < 10; n++) heartbeats.send(beat);
  await hook.waitForCalls(1);
  await clock.advance("10s");
  await until(() => warnings.length > 0, "the heartbeat has timed out");
  await clock.advance("55s");
  hook.respond = (response) => void response.end();
  heartbeats.send({ ...beat, step: "failure" });
  await clock.advance("20s");
  await until(() => hook.calls.at(-1)?.line.includes("/fail"), "the new heartbeat has arrived");
  await heartbeats.close();
  assert.ok(hook.calls.length <= 7);
  assert.is(warnings[0], "Heartbeat for t failed: The webhook request timed out after 10 s");
});

test.run();
