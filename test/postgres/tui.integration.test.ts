/** `kron tui --store`: the terminal UI on PostgreSQL. */

import { match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { activeJobs } from "../support/inspect.ts";
import { suite } from "../support/suite.ts";
import { hasTmux, Terminal } from "../tui/tmux.ts";
import { Stores } from "./stores.ts";

const test = suite("terminal UI on postgres");
const stores = new Stores(test);
const storeUrl = (): string => `${stores.url}?schema=${stores.schema}`;

test.skipRest(postgresMissing ?? (hasTmux() ? undefined : "tmux is not installed"));

test("shows, searches and updates every tenant's timers, including for a new tenant and after a failover", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  for (const kron of [first, second]) {
    kron.task("fail", () => Promise.reject(new Error("no route")));
    kron.task("wait", ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
  }
  await first.start();
  await first.schedule("own", { task: "fail", every: "1h" });
  await first.tenant("acme").schedule("digest", { task: "fail", every: "1h", retry: false });
  const terminal = new Terminal(["tui", "--store", storeUrl()], { columns: 110, rows: 30 });
  const command = (text: string): void => {
    terminal.type(text);
    terminal.press("Enter");
  };
  match(await terminal.shows(/● live[\s\S]*Next up[\s\S]*acme.digest/), /kron .*\?schema=/);
  await first.tenant("globex").schedule("digest", { task: "fail", every: "1h" });
  await terminal.shows(/● live[\s\S]*globex.digest/);
  await second.start();
  await first.shutdown();
  const [acme, globex] = [second.tenant("acme"), second.tenant("globex")];
  await acme.timers.trigger("digest");
  await globex.list();
  await terminal.shows(/● live[\s\S]*fail is failing.*acme.*\n.*no route/);
  command("/dead");
  await terminal.shows(/acme.digest +DEAD/);
  terminal.press("4");
  match(await terminal.shows(/1 of 3/), /› acme.digest[^\n]*\n +globex.digest[^\n]*\n +own/);
  command(":pause many task:fail");
  await terminal.shows(/Pause 3 timers/);
  terminal.press("y");
  await terminal.shows(/(paused[^\n]*\n[^\n]*){3}/);
  terminal.press("p");
  await until(async () => (await acme.status("digest"))?.state === "scheduled", "the timer is resumed");
  for (const tenant of [acme, globex]) await tenant.enqueue("wait", null, { id: "job" });
  command(":wait");
  await terminal.shows(/running 2/);
  terminal.press("Right", "Right");
  await terminal.shows(/acme.job[\s\S]*globex.job|globex.job[\s\S]*acme.job/);
  terminal.press("End", "x");
  await terminal.shows(/Cancel \w+.job\?/);
  terminal.press("y");
  await until(
    async () => (await activeJobs(acme)).length + (await activeJobs(globex)).length === 1,
    "one run is cancelled",
  );
  terminal.press("4");
  command(":pause all ");
  await terminal.shows(/Pause \d jobs and timers\?/);
  terminal.press("y");
  await terminal.shows(/Paused all timers and jobs/);
  terminal.press("q");
  await terminal.shows(/exited with 0/);
  terminal.close();
  await second.shutdown({ drain: 0 });
  const offline = new Terminal(["tui", "--store", storeUrl()]);
  await offline.shows(/✗ not running/);
  offline.press("4");
  await offline.shows(/globex.digest .* paused/);
  offline.close();
});

test.run();
