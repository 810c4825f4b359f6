/** The CLI with `--store`, with and without a running app. */

import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { TaskView } from "../../src/contract/results/results.ts";
import type { TimerView } from "../../src/core/views/views.ts";
import { kron, kronJson } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { killApplication, startApplication } from "./applications.ts";

const test = suite("postgres commands");
let server: PostgresServer;

function listTimerIds(store: string, ...extraArgs: readonly string[]): unknown[] {
  const { timers } = kronJson(["timer", "list", "--store", store, ...extraArgs]) as { timers: { id: string }[] };
  return (timers as TimerView[]).map(({ id, tenant }) => (tenant === null ? id : `${tenant}␟${id}`));
}

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});
test.after(() => server.remove());

test("commands read and modify the store when no app is running", async () => {
  const store = `${server.url}?schema=alone`;
  const missing = kron(["timer", "list", "--store", store]);
  is(missing.exitCode, 1);
  match(missing.stderr, /No Kron tables found in schema alone/);
  const first = createKron({ dataDir: undefined, store });
  await first.start();
  await first.schedule("later", { after: "1h" }, () => undefined);
  await first.shutdown();
  equal(listTimerIds(store), ["later"]);
  is(kron(["timer", "add", "nightly", "--cron", "0 3 * * *", "--store", store, "--", "true"]).exitCode, 0);
  equal(listTimerIds(store), ["later", "nightly"]);
  const doctor = kron(["doctor", "--store", store.replace("postgres@", "postgres:secret@")]);
  is(doctor.exitCode, 0);
  match(doctor.stdout, /^store +postgres:\/\/postgres:\[redacted\]@.*schema=alone\nruntime +stopped, /);
  is(kron(["timer", "pause", "later", "--store", store]).exitCode, 0);
  const triggered = kron(["timer", "trigger", "later", "--store", store]);
  equal([triggered.exitCode, triggered.stderr.split("\n")[0]], [4, "kron: This store has no leader"]);
  const second = createKron({ dataDir: undefined, store });
  await second.start();
  equal([(await second.status("nightly"))?.state, (await second.status("later"))?.state], ["scheduled", "paused"]);
  await second.shutdown();
});

test("events -f continues after a failover", async () => {
  const store = `${server.url}?schema=followed`;
  const first = await startApplication(server.url, "followed", "2s");
  const follower = new KronProcess(["events", "-f", "--store", store]);
  await follower.waitForStdout(/(RUN_STARTED)/);
  await killApplication(first);
  const second = createKron({ dataDir: undefined, store });
  await second.start();
  let count = 0;
  await until(async () => {
    await second.schedule("next", { task: "mail", every: "1h", payload: count++ });
    return follower.stdout.includes("next");
  }, "an event from the new leader");
  follower.child.kill("SIGINT");
  await Promise.all([follower.exited(), second.shutdown()]);
});

test("events -f shows what happened between two leaders exactly once", async () => {
  const store = `${server.url}?schema=between`;
  const first = createKron({ dataDir: undefined, store });
  await first.start();
  await first.schedule("before", { task: "mail", every: "1h" });
  const follower = new KronProcess(["events", "-f", "--since", "1h", "--type", "TIMER_CREATED", "--store", store]);
  await follower.waitForStdout(/(before)/);
  await first.shutdown();
  kronJson(["timer", "add", "between", "--every", "1h", "--task", "mail", "--store", store]);
  const second = createKron({ dataDir: undefined, store });
  await second.start();
  await second.schedule("after", { task: "mail", every: "1h" });
  await follower.waitForStdout(/(after)/);
  follower.child.kill("SIGINT");
  await Promise.all([follower.exited(), second.shutdown()]);
  equal(follower.stdout.match(/before|between|after/g), ["before", "between", "after"]);
});

test("events shows all tenants in log order, including new ones with -f", async () => {
  const store = `${server.url}?schema=events`;
  const application = createKron({ dataDir: undefined, store });
  await application.start();
  const later = { task: "mail", after: "1h" };
  const add = async (tenant: string | null, id: string): Promise<void> => {
    await (tenant === null ? application : application.tenant(tenant)).schedule(id, later);
  };
  await add("acme", "first");
  await add(null, "second");
  await add("acme", "third");
  const events = ["events", "--type", "TIMER_CREATED", "--jsonl", "--store", store];
  const idsIn = (text: string): string[] => text.match(/first|second|third|fourth|fifth/g) ?? [];
  const follower = new KronProcess([...events, "-f", "-n", "2"]);
  await follower.waitForStdout(/(third)/);
  await add("acme", "fourth");
  await follower.waitForStdout(/(fourth)/);
  await add("globex", "fifth");
  await follower.waitForStdout(/(fifth)/);
  await application.pauseAll();
  follower.child.kill("SIGINT");
  await Promise.all([follower.exited(), application.shutdown()]);
  const all = ["first", "second", "third", "fourth", "fifth"];
  equal(idsIn(follower.stdout), all.slice(1));
  equal(idsIn(kron(events).stdout), all);
  is(kron(["events", "--store", store]).stdout.match(/ALL_PAUSED/g)?.length, 1);
  equal(idsIn(kron([...events, "--after", "0"]).stdout), all);
});

test("lists, updates and inspects tenants' timers, with and without a running app", async () => {
  const store = `${server.url}?schema=tenants`;
  const application = await startApplication(server.url, "tenants", "2s", ["acme", "globex"]);
  const check = (): void => {
    equal(listTimerIds(store), ["acme\u241ftick", "globex\u241ftick"]);
    const { items } = kronJson(["search", "scheduled paused waiting running", "--store", store]) as {
      items: { tenant: string }[];
    };
    equal([...new Set(items.map(({ tenant }) => tenant))].sort(), ["acme", "globex"]);
    is(kronJson(["doctor", "--store", store]).verdict, "ok");
    ok(Number(kronJson(["store", "status", "--store", store]).entries) > 0);
  };
  check();
  match(kron(["runtime", "status", "--store", store]).stdout, /\nstore: +postgres:[\s\S]*\ntimers: +2 \(/);
  for (const command of [["journal", "dump"], ["export"]]) {
    const { stdout } = kron([...command, "--store", store]);
    ok(stdout.includes("acme") && stdout.includes("globex"), command.join(" "));
  }
  is(kron(["backup", `${freshDirectory()}.backup`, "--store", store]).exitCode, 0);
  is(kron(["timer", "pause", "acme\u241ftick", "--store", store]).exitCode, 0);
  // Pausing doesn't stop an active run, and killing the app now would leave that run unfinished.
  const status = ["timer", "status", "acme\u241ftick", "--store", store];
  await until(() => (kronJson(status).timer as TimerView).runningCount === 0, "the last run has finished");
  await killApplication(application);
  check();
  for (const change of ["resume", "pause"]) {
    const { exitCode, stderr } = kron(["timer", change, "acme\u241ftick", "--store", store]);
    is(exitCode, 0, stderr);
  }
  const next = createKron({ dataDir: undefined, store });
  await next.start();
  is((await next.tenant("acme").status("tick"))?.state, "paused");
  equal(await next.tenant("nobody").list(), []);
  for (const tenant of ["acme", "globex"]) await next.tenant(tenant).enqueue("mail", undefined, { id: "mail" });
  await next.shutdown();
  const last = await startApplication(server.url, "tenants", "2s", ["acme", "globex"]);
  const { tasks } = kronJson(["task", "list", "--store", store]) as { tasks: TaskView[] };
  equal(
    tasks.map(({ task, waitingCount }) => [task, waitingCount]),
    [["mail", 2]],
  );
  for (const filter of [["--all-tenants"], ["--tenant", "acme", "--task", "mail"]]) {
    match(
      kron(["job", "list", ...filter, "--state", "waiting", "--store", store]).stdout,
      /mail .*waiting|waiting .*mail/,
    );
  }
  await killApplication(last);
});

test("search cursors page across tenants, and retry --dry-run works without a running app", async () => {
  const store = `${server.url}?schema=paged`;
  const source = createKron({ dataDir: undefined, store });
  source.task("mail", { retry: false }, () => Promise.reject(new Error("refused")));
  await source.start();
  const [acme, globex] = [source.tenant("acme"), source.tenant("globex")];
  for (const [index, scope] of [source, acme, globex, acme, acme].entries()) {
    await (await scope.enqueue("mail", index, { id: `mail:${index}` })).finished();
  }
  await source.shutdown();
  const pages: string[] = [];
  for (let extraArgs: string[] | undefined = []; extraArgs !== undefined;) {
    const { items, next } = kronJson(["search", "dead", "--limit", "2", "--store", store, ...extraArgs]);
    pages.push((items as { payload: number }[]).map(({ payload }) => payload).join());
    extraArgs = typeof next === "string" ? ["--cursor", next] : undefined;
  }
  equal(pages, ["4,3", "2,1", "0"]);
  match(
    kron(["job", "retry", "--all-tenants", "--task", "mail", "--dry-run", "--store", store]).stdout,
    /^5 jobs would be retried/m,
  );
});

test("export includes every tenant's timers, and import restores them to the right tenants", async () => {
  const [first, second] = ["exported", "imported"].map((schema) => `${server.url}?schema=${schema}`) as [
    string,
    string,
  ];
  const source = createKron({ dataDir: undefined, store: first });
  await source.start();
  const ids = ["acme\u241fdigest", "digest", "globex\u241fdigest"];
  for (const timers of [source, source.tenant("acme"), source.tenant("globex")]) {
    await timers.schedule("digest", { cron: "0 8 * * *" }, () => undefined);
  }
  await source.shutdown();
  const directory = freshDirectory();
  const copy = (from: readonly string[], to: readonly string[]): void => {
    const lines = kron(["export", ...from]).stdout;
    const { exitCode, stdout, stderr } = kron(["import", ...to], {}, lines);
    equal([exitCode, stdout], [0, "imported: 3 created, 0 replaced, 0 skipped\n"], stderr);
  };
  copy(["--store", first], ["--data-dir", directory]);
  is(kron(["store", "migrate", "--store", second]).exitCode, 0);

  copy(["--data-dir", directory], ["--store", second]);
  equal(listTimerIds(second), ids);
  const target = createKron({ dataDir: undefined, store: second });
  await target.start();
  is(typeof (await target.tenant("acme").status("digest"))?.options.cron, "string");
  await target.shutdown();
});

test("import adds timers to a running app", async () => {
  const application = await startApplication(server.url, "running", "1h");
  const store = `${server.url}?schema=running`;
  const lines = '{"kind":"export","format":1}\n{"kind":"timer","id":"new","options":{"every":"1h"},"status":"paused"}';
  equal(kron(["import", "--store", store], {}, lines).stdout, "imported: 1 created, 0 replaced, 0 skipped\n");
  match(kron(["timer", "status", "new", "--store", store]).stdout, /paused/);
  await killApplication(application);
});

test("job status gets the reason a job is waiting from the running app, which doctor reaches too", async () => {
  const application = await startApplication(server.url, "waits", "1h");
  const store = `${server.url}?schema=waits`;
  is(kron(["enqueue", "greet", "--id", "hello", "--store", store]).exitCode, 0);
  const { delayedBy } = kronJson(["job", "status", "hello", "--store", store]).job as { delayedBy?: string };
  is(delayedBy, 'no process handles task "greet"');
  const { runtime } = kronJson(["doctor", "--store", store]) as { runtime: { live: { reachable: boolean } } };
  is(runtime.live.reachable, true);
  await killApplication(application);
});

test("rejects a change with --offline while an app is running, with a hint to drop the flag", async () => {
  const application = await startApplication(server.url, "offline", "1h");
  const enqueue = ["enqueue", "greet", "--store", `${server.url}?schema=offline`];
  const rejected = kron([...enqueue, "--offline"]);
  equal([rejected.exitCode, rejected.stdout], [5, ""], rejected.stderr);
  match(rejected.stderr, /hint: .*without --offline/);
  is(kron(enqueue).exitCode, 0);
  await killApplication(application);
});

test("when the app is unreachable, reads use the database and writes fail with the app's host", async () => {
  const application = await startApplication(server.url, "unreachable", "1h");
  const store = `${server.url}?schema=unreachable`;
  application.process.kill("SIGSTOP");
  equal(listTimerIds(store), ["tick"]);
  const { exitCode, stdout, stderr } = kron(["timer", "pause", "tick", "--store", store]);
  equal([exitCode, stdout], [4, ""]);
  match(stderr, /kron: The leader on .* \(pid \d+\) isn't responding/);
  await killApplication(application);
});

test("rejects a command that doesn't support --store", () => {
  is(kron(["cluster", "status", "--store", server.url]).exitCode, 2);
});

test.run();
