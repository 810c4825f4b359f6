/**
 * Checks the Prometheus alert rules and Grafana dashboard against the real metrics, and validates all three with
 * promtool.
 */

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { findProgram } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { spawnKronAndWait } from "../bin/live-process.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("docs/operations/metrics.md");
const read = (name: string): string => readFileSync(repositoryPath(`docs/${name}`), "utf8");
const rulesPath = repositoryPath("docs/prometheus-alerts.yml");
const dashboard = JSON.parse(read("grafana-dashboard.json")) as { panels: { targets: { expr: string }[] }[] };
const queries = dashboard.panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
const promtool = findProgram("promtool");
let serverMetrics = "";

test.before(async () => {
  const rig = new ServerRig();
  await rig.start();
  const response = await fetch(`http://${rig.address}/metrics`, { headers: { authorization: `Bearer ${adminToken}` } });
  serverMetrics = await response.text();
  await rig.dispose();
});

/**
 * Runs promtool and asserts that it succeeds. `file` is written as JSON (which is valid YAML) and passed as the last
 * argument.
 */
function check(args: readonly string[], { input = "", file }: { input?: string; file?: object }): void {
  const path = join(scratchDirectory(), "input.yml");
  if (file !== undefined) writeFileSync(path, JSON.stringify(file));
  const { status, stdout, stderr } = spawnSync(promtool ?? "", [...args, ...(file ? [path] : [])], { input });
  is(status, 0, `${stdout}${stderr}`);
}

/** Returns the metrics of an example shop after 30 hours. The clock starts in 1970, like promtool's. */
async function shopMetrics(): Promise<string> {
  const clock = new VirtualClock(1_000);
  const dataDir = scratchDirectory();
  await using kron = createKron({ clock, dataDir });
  const fail = (): never => {
    throw new Error("Out of stock");
  };
  kron.task("mail", () => undefined);
  await kron.schedule("import", { cron: "0 2 * * *", retry: false }, () => clock.nowMs() < 86_400_000 || fail());
  await kron.schedule("backup", { cron: "0 3 * * *" }, () => undefined);
  await kron.tenant('a "b" \\').schedule("digest", { cron: "0 4 * * *", task: "missing" });
  await kron.start();
  await spawnKronAndWait(["runtime", "trust-clock", "--data-dir", dataDir]);
  await kron.enqueue("mail");
  await clock.advance("30h");
  return await kron.metrics();
}

test("alert rules and the dashboard only use metrics that exist", () => {
  const used = [read("prometheus-alerts.yml"), ...queries].join("\n").match(/\bkron_\w+[a-z]\b/g) ?? [];
  ok(used.length > 20);
  equal(
    used.filter((name) => !serverMetrics.includes(`# HELP ${name.replace(/_bucket$/, "")} `)),
    [],
  );
});

if (promtool === undefined)
  test.skip("promtool accepts the metrics, rules, and dashboard queries", "promtool is not installed");
else {
  test("promtool accepts the metrics, rules, and dashboard queries", async () => {
    for (const input of [serverMetrics, await shopMetrics()]) check(["check", "metrics"], { input });
    check(["check", "rules", rulesPath], {});
    const rules = queries.map((expr, index) => ({
      record: `panel${index}`,
      expr: expr.replaceAll("$__rate_interval", "5m"),
    }));
    check(["check", "rules"], { file: { groups: [{ name: "dashboard", rules }] } });
  });

  test("alerts fire for the example shop's problems and nothing else", async () => {
    const lines = (await shopMetrics()).split("\n").filter((line) => /^kron_(?!.*_bucket)/.test(line));
    const series = lines.map((line) => ({
      series: line.replace(/ \S+$/, ""),
      values: `${line.split(" ").at(-1)}+0x360`,
    }));
    const firing = [
      'alertname="KronTimerNoRecentSuccess", timer="import"',
      'alertname="KronCriticalIssue", timer="import"',
      'alertname="KronTaskNoRecentSuccess", task="mail"',
      'alertname="KronCriticalIssue", task="missing"',
    ].map((labels) => ({ labels: `{${labels}}`, value: 1 }));
    const query = { expr: "count by (alertname, timer, task) (ALERTS)", eval_time: "30h", exp_samples: firing };
    const tests = [{ interval: "5m", input_series: series, promql_expr_test: [query] }];
    check(["test", "rules"], { file: { rule_files: [rulesPath], evaluation_interval: "1h", tests } });
  });

  test("alerts fire for a lost node, a lost quorum and a full disk", () => {
    // n3 dies after 10 minutes, and n2 after 30. Both are back after 50.
    const series = {
      'kron_ready{job="farm",instance="n1"}': "1x29 0x19 1x400",
      'kron_cluster_quorum{job="farm",instance="n1"}': "1x29 0x19 1x400",
      'kron_cluster_nodes_unreachable{job="farm",instance="n1"}': "0x9 1x19 2x19 0x400",
      'kron_cluster_quorum{job="farm",instance="n2"}': "1x29 stale _x19 1x400",
      'kron_cluster_nodes_unreachable{job="farm",instance="n2"}': "0x9 1x19 stale _x19 0x400",
      'kron_journal_writable{job="farm",instance="n1"}': "1x59 0x390",
    };
    const firingAt = {
      "5m": [],
      "20m": ["KronNodeUnreachable"],
      "40m": ["KronNodeUnreachable", "KronQuorumLost", "KronDown"],
      "55m": [],
      "430m": ["KronDiskFull"],
    };
    const tests = [
      {
        interval: "1m",
        input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
        promql_expr_test: Object.entries(firingAt).map(([time, names]) => ({
          expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: time,
          exp_samples: names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
        })),
      },
    ];
    check(["test", "rules"], { file: { rule_files: [rulesPath], tests } });
  });

  test("an alert keeps firing until its problem is resolved", () => {
    const series = {
      'kron_ready{job="shop"}': "1x60",
      'kron_ready{job="billing"}': "1x9 stale _x29 1x20",
      'kron_health_issue{job="billing",check="dead-jobs",kind="dead-timer",severity="critical"}': "1x9 stale",
      // The check is pending for a while after a restart, and then passes.
      'kron_health_issue{job="shop",check="progress",kind="failing",severity="critical"}': "1x29 stale",
      'kron_health_check{job="shop",check="progress",status="pending"}': "_x30 1x9 stale",
      'kron_health_issue{job="shop",check="pauses",kind="paused",severity="warning"}': "1x39 stale",
    };
    const firing = [
      'alertname="KronDown", job="billing"',
      'alertname="KronCriticalIssue", job="billing"',
      'alertname="KronCriticalIssue", job="shop"',
      'alertname="KronWarningIssue", job="shop"',
    ].map((labels) => ({ labels: `{${labels}}`, value: 1 }));
    const expr = 'count by (alertname, job) (ALERTS{alertstate="firing"})';
    const tests = [
      {
        interval: "1m",
        input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
        promql_expr_test: [
          { expr, eval_time: "35m", exp_samples: firing },
          { expr, eval_time: "45m", exp_samples: [] },
        ],
      },
    ];
    check(["test", "rules"], { file: { rule_files: [rulesPath], tests } });
  });
}

test.run();
