/** `kron top --store`: the spaces of a store as one runtime. */

import { equal, is, match } from "uvu/assert";
import { Spaces, windowOfAll } from "../../bin/commands/all-spaces.ts";
import { connectLive } from "../../bin/commands/live.ts";
import type { FilesCaller } from "../../bin/commands/offline/files-client.ts";
import { atStore } from "../../bin/commands/store-place.ts";
import { displayZone } from "../../bin/commands/times.ts";
import { LiveSource } from "../../bin/commands/tui-source.ts";
import { makeContext } from "../../bin/context.ts";
import type { ListPosition } from "../../src/api/results.ts";
import { until } from "../support/deadline.ts";
import { postgresMissing } from "../support/postgres-server.ts";
import { suite } from "../support/suite.ts";
import { hasTmux, Terminal } from "../tui/tmux.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres top");
const stores = new Stores(test);
const storeUrl = (): string => `${stores.url}?schema=${stores.schema}`;

test.skipRest(postgresMissing ?? (hasTmux() ? undefined : "tmux is not installed"));

test("windowOfAll() gives each part of the list as one space would", async () => {
  const kron = stores.make()();
  await kron.start();
  const owners = [kron, kron.tenant("acme"), kron.tenant("globex")];
  for (let n = 0; n < 14; n += 1) {
    await owners[n < 5 ? 1 : n % 3]?.schedule(`t${n}`, { task: "mail", at: Date.UTC(2100, 0, 1 + (n % 4)) });
  }
  const store = storeUrl();
  await atStore(store, { way: "asks", spaces: "always" }, makeContext({ store }, "top"), [], async (context) => {
    const spaces = await Spaces.open(context, async (space) => (await connectLive(space)).client);
    const ask = (client: FilesCaller, query: object) => client.call("timer.window", query);
    for (const order of [{ sort: "id" }, { sort: "id", descending: true }, { sort: "next" }] as const) {
      const { places: all } = await windowOfAll({ ...order, shift: 0, limit: 20 }, spaces, ask);
      is(new Set(all.map(([, id]) => id)).size, 14);
      const anchors: (ListPosition | "end")[] = [...all, "end"];
      for (const [at, anchor] of anchors.entries()) {
        for (const shift of [-5, -1, 0, 2]) {
          const { places, position, total } = await windowOfAll({ ...order, anchor, shift, limit: 3 }, spaces, ask);
          const start = Math.max(0, Math.min(at + shift, 11));
          equal({ places, position, total }, { places: all.slice(start, start + 3), position: start, total: 14 });
        }
      }
    }
    await spaces.close();
  });
  await kron.shutdown();
});

test("its events have a pause of everything once", async () => {
  const kron = stores.make()();
  await kron.start();
  const owners = [kron, kron.tenant("acme"), kron.tenant("globex")];
  for (const owner of owners) await owner.schedule("digest", { task: "mail", every: "1h" });
  const store = storeUrl();
  await atStore(store, { way: "asks", spaces: "always" }, makeContext({ store }, "top"), [], async (context) => {
    const spaces = await Spaces.open(context, async (space) => (await connectLive(space)).client);
    const source = new LiveSource(spaces, context, displayZone(context));
    const types: string[] = [];
    const reading = (async () => {
      const query = { timerId: undefined, types: ["ALL_PAUSED", "TIMER_CANCELLED"] };
      for await (const { type } of source.events(query, new AbortController().signal)) {
        types.push(type);
        if (types.filter((one) => one === "TIMER_CANCELLED").length === owners.length) return;
      }
    })();
    // Each space has begun its stream when it answers a later call.
    await spaces.each((client) => client.call("timer.window", {}));
    await kron.pauseAll();
    for (const owner of owners) await owner.cancel("digest");
    await reading;
    is(types.filter((type) => type === "ALL_PAUSED").length, 1);
    await spaces.close();
  });
  await kron.shutdown();
});

test("it shows, finds and changes the timers of all tenants, also of a new one and with the next owner", async () => {
  const make = stores.make();
  const [first, second] = [make(), make()];
  for (const kron of [first, second]) {
    kron.task("fail", () => Promise.reject(new Error("no route")));
    kron.task("wait", ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
  }
  await first.start();
  await first.schedule("own", { task: "fail", every: "1h" });
  await first.tenant("acme").schedule("digest", { task: "fail", every: "1h", retry: false });
  const terminal = new Terminal(["top", "--store", storeUrl()], { columns: 110 });
  const command = (text: string): void => {
    terminal.type(text);
    terminal.press("Enter");
  };
  match(await terminal.shows(/● live[\s\S]*scheduled +2 /), /kron .*\?schema=/);
  await first.tenant("globex").schedule("digest", { task: "fail", every: "1h" });
  await terminal.shows(/● live[\s\S]*scheduled +3 /);
  await second.start();
  await first.shutdown();
  const [acme, globex] = [second.tenant("acme"), second.tenant("globex")];
  await acme.trigger("digest");
  await globex.list();
  await terminal.shows(/● live[\s\S]*acme.digest.*no route/);
  command("/dead");
  await terminal.shows(/acme.digest +DEAD/);
  terminal.press("2");
  match(await terminal.shows(/1 of 3/), /› acme.digest[^\n]*\n +globex.digest[^\n]*\n +own/);
  command(":pause many task:fail");
  await terminal.shows(/Pause 3 timers/);
  terminal.press("y");
  await terminal.shows(/(paused[^\n]*\n[^\n]*){3}/);
  terminal.press("p");
  await until(async () => (await acme.status("digest"))?.state === "scheduled", "it is resumed");
  for (const tenant of [acme, globex]) await tenant.enqueue("wait", null, { id: "job" });
  terminal.press("4");
  await terminal.shows(/acme.job[\s\S]*globex.job|globex.job[\s\S]*acme.job/);
  terminal.press("End", "x", "y");
  await until(async () => (await acme.runs()).length + (await globex.runs()).length === 1, "one is cancelled");
  terminal.press("x", "y");
  command(":pause all ");
  await terminal.shows(/Pause \d timers?\?/);
  terminal.press("y");
  await terminal.shows(/Everything is paused/);
  terminal.press("q");
  await terminal.shows(/ended with 0/);
  terminal.close();
  await second.shutdown({ drain: 0 });
  const offline = new Terminal(["top", "--store", storeUrl()]);
  await offline.shows(/✗ no runtime[\s\S]*paused +2 /);
  offline.close();
});

test.run();
