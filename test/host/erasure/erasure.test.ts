import { randomBytes } from "node:crypto";
import { cpSync, existsSync, globSync, mkdirSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { equal, is, not, ok } from "uvu/assert";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { runLogPath } from "../../../src/output/run-log-paths.ts";
import type { Disk } from "../../../src/ports.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { fc } from "../../support/fast-check.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import type { Kron } from "../../support/shipped.ts";
import { diskError } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { loadDirectory } from "../../upgrade/frozen-files.ts";
import { usedStatesPath } from "../../upgrade/used-state.ts";
import { definePlantedTasks, findInFiles, plantedTasks } from "./markers.ts";

const test = suite("erasure", 240_000);
const marker = "zq7gone";

type Options = NonNullable<Parameters<typeof createKron>[0]>;

/** A directory on a virtual clock, which can be reopened. */
class App {
  readonly clock = new VirtualClock("2027-01-01T00:00:00Z");
  readonly alerts: { readonly text: string }[] = [];
  dataDir = freshDirectory();
  #kron: Kron | undefined;

  get kron(): Kron {
    return this.#kron as Kron;
  }

  async open(options: Options = {}): Promise<this> {
    await this.close();
    this.#kron = createKron({ dataDir: this.dataDir, clock: this.clock, ...options });
    definePlantedTasks(this.kron);
    this.kron.task<{ text: string }>("alert", ({ payload }) => void this.alerts.push(payload));
    await this.kron.start();
    return this;
  }

  async close(): Promise<void> {
    await this.#kron?.shutdown({ drain: 0 });
  }

  find(text = marker): string[] {
    return findInFiles(this.dataDir, text);
  }

  /** Runs one job that stays and one with the marker, and checks that the marker is stored. */
  async plant(task = "succeed"): Promise<void> {
    await this.kron.enqueue("echo", "someone else", { id: "other" });
    await this.kron.enqueue(task, marker, { id: `${marker}-job`, group: marker });
    await this.clock.advance("5m");
    await this.kron.checkpoint();
    not.equal(this.find(), []);
  }
}

function scenario(options: Options, run: (app: App) => Promise<void>): () => Promise<void> {
  return async () => {
    const app = await new App().open(options);
    await run(app).finally(() => app.close());
  };
}

const plantedJob = fc.record({
  task: fc.constantFrom(...plantedTasks),
  kind: fc.constantFrom("now", "now", "later", "large", "timer"),
  tenant: fc.constantFrom(undefined, "acme"),
  isRemoved: fc.boolean(),
  isSaved: fc.boolean(),
});

/** A disk that calls back before it opens a file of the `jobs` series for reading, and after each read of one. */
function watchJobHistory({ onOpen, onRead }: { onOpen?(): void; onRead(bytes: number): void }): Disk {
  const files = new Set<unknown>();
  return {
    ...nodeDisk,
    openRead(path) {
      const isWatched = /history.jobs/.test(path);
      if (isWatched) onOpen?.();
      const file = nodeDisk.openRead(path);
      if (isWatched) files.add(file);
      return file;
    },
    read(file, ...rest) {
      const bytes = nodeDisk.read(file, ...rest);
      if (files.has(file)) onRead(bytes);
      return bytes;
    },
    close(file) {
      files.delete(file);
      nodeDisk.close(file);
    },
  };
}

test.slow("no file has any field of a removed job, and the other jobs are unchanged", async () => {
  const property = fc.asyncProperty(
    fc.array(plantedJob, { minLength: 4, maxLength: 14, size: "max" }),
    fc.constantFrom("file", "lmdb"),
    fc.boolean(),
    (jobs, snapshot, isRestarted) =>
      scenario({ snapshot }, async (app) => {
        const planted = jobs.map((job, n) => ({ ...job, group: `zq7x${n}x` }));
        const scopeOf = (tenant: string | undefined) => (tenant === undefined ? app.kron : app.kron.tenant(tenant));
        const hasFiles = planted.some(({ kind }) => kind === "large");
        for (let n = 0; hasFiles && n < 9; n++)
          await app.kron.enqueue("echo", `${n}`.repeat(500_000), { id: `filler-${n}`, after: "9d" });

        for (const { task, kind, tenant, group, isSaved } of planted) {
          const scope = scopeOf(tenant);
          const id = `${group}-id`;
          const options = { group, tags: [`${group}-tag`] };
          const payload = `${group} ${"y".repeat(kind === "large" ? 100_000 : 1)}`;
          if (kind === "timer") {
            await scope.schedule(id, { ...options, every: "7d", task: task === "steps" ? "echo" : task, payload });
            await scope.timers.trigger(id);
          } else await scope.enqueue(task, payload, { ...options, id, ...(kind !== "now" && { after: "9d" }) });

          if (task === "steps" && kind !== "timer") await scope.jobs.signal(id, "go", `${group} signal`);
          await app.clock.advance("1s");
          if (isSaved) await app.kron.checkpoint();
        }
        await app.clock.advance("2m");

        const readOthers = async (): Promise<unknown[]> => {
          const others: unknown[] = [hasFiles && (await app.kron.jobs.get("filler-8"))?.payload];
          for (const { tenant, group } of planted.filter(({ isRemoved }) => !isRemoved)) {
            const { jobs: handle } = scopeOf(tenant);
            others.push(await handle.count({ group }), await handle.get(`${group}-id`));
          }
          return others;
        };
        const before = await readOthers();

        for (const { tenant, group } of planted.filter(({ isRemoved }) => isRemoved)) {
          not.equal(app.find(group), [], group);
          await scopeOf(tenant).timers.removeMany({ group });
          await scopeOf(tenant).jobs.removeMany({ group });
        }
        if (isRestarted) await app.open({ snapshot });
        await app.kron.checkpoint();

        for (const { group, isRemoved } of planted)
          is(app.find(group).length === 0, isRemoved, `${group} ${app.find(group)}`);
        equal(await readOthers(), before);
        await app.open({ snapshot });
        equal(await readOthers(), before);
      })(),
  );
  await fc.assert(property, { numRuns: 5, endOnFailure: true });
});

test(
  "erases a removed job within a day, with no call, even across a restart",
  scenario({}, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    await app.open();
    await app.clock.advance("1d");

    equal(app.find(), []);
    is((await app.kron.jobs.get("other"))?.result, "someone else");
  }),
);

test(
  "erases what a lowered history.age has expired",
  scenario({}, async (app) => {
    await app.plant();
    await app.kron.schedule("tick", { cron: "0 0 1 6 *", task: "echo" });
    await app.open({ history: { age: "1h" } });
    await app.clock.advance("25h");
    equal(app.find(), []);
  }),
);

test(
  "a checkpoint doesn't compact unless something has been removed",
  scenario({}, async (app) => {
    await app.plant();
    await app.clock.advance("2d");
    await app.kron.checkpoint();
    ok(app.find().includes("kron.aof"));
  }),
);

test(
  "erases what was removed before any times were stored",
  scenario({}, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    await app.close();
    rmSync(join(app.dataDir, "history", "dropped.json"));

    await app.open();
    await app.kron.checkpoint();
    equal(app.find(), []);
  }),
);

test(
  "keeps only the result of a job that another needs, and says so",
  scenario({}, async (app) => {
    const { kron, clock } = app;
    const results: unknown[] = [];
    kron.task("first", () => `${marker} result`);
    kron.task("second", async ({ dependencies }) => void results.push((await dependencies())[0]?.result));
    await kron.enqueue("first", "zq7payload", { id: "first", group: "zq7group", tags: ["zq7tag"], after: "1s" });
    await kron.enqueue("second", null, { dependsOn: ["first"], after: "2d" });
    await clock.advance("1m");
    await kron.jobs.remove("first");

    const error = await kron.checkpoint().catch((cause) => cause);
    equal([error?.code, error?.details], ["KRON_ERASURE_INCOMPLETE", { left: [{ kind: "results", count: 1 }] }]);
    equal(
      ["zq7payload", "zq7group", "zq7tag"].flatMap((text) => app.find(text)),
      [],
    );

    await clock.advance("3d");
    equal(results, [`${marker} result`]);
    equal(app.find(), []);
  }),
);

test("a job that gains a dependent and is removed during a pass keeps its result until the next", async () => {
  let onRewrite: (() => Promise<void>) | undefined;
  let isRewriting = false;
  const disk: Disk = {
    ...nodeDisk,
    openWrite(path, options) {
      isRewriting = path.endsWith(".seg.new");
      return nodeDisk.openWrite(path, options);
    },
    syncData(file, done) {
      const change = isRewriting ? onRewrite : undefined;
      if (change === undefined) return nodeDisk.syncData(file, done);
      onRewrite = undefined;
      change().then(() => nodeDisk.syncData(file, done), done);
    },
  };

  await scenario({ disk }, async (app) => {
    const { kron, clock } = app;
    // These days apart, they're in two files, and the second has a reason to be read.
    for (const ids of [["old"], ["new", "input"]]) {
      for (const id of ids) await kron.enqueue("echo", `zq7${id}`, { id });
      await clock.advance("5d");
      await kron.checkpoint();
    }

    for (const id of ["old", "new"]) await kron.jobs.remove(id);
    onRewrite = async () => {
      await kron.enqueue("second", null, { id: "second", dependsOn: ["input"], after: "1h" });
      await kron.jobs.remove("input");
    };
    await kron.checkpoint();
    equal([onRewrite, app.find("zq7old"), app.find("zq7new")], [undefined, [], []]);

    // This process may have the row in a cache.
    await app.open();
    app.kron.task("second", async ({ dependencies }) => (await dependencies())[0]?.result);
    await clock.advance("2h");
    is((await app.kron.jobs.get("second"))?.result, "zq7input");
    await app.kron.jobs.remove("second");
    await app.kron.checkpoint();
    equal(app.find("zq7input"), []);
  })();
});

test(
  "alerts quote a dead job's error, and nothing does once it's removed",
  scenario({ notify: [{ task: "alert", on: ["dead", "warning", "critical"] }] }, async (app) => {
    await app.plant("fail");
    await app.clock.advance("1h");
    ok(app.alerts.length >= 2, "one for the job, and one for its health issue");
    for (const { text } of app.alerts) ok(text.includes(`${marker} error`), text);

    await app.kron.jobs.removeMany({ group: marker });
    await app.kron.checkpoint();
    equal(app.find(), []);
  }),
);

test(
  "an alert that hasn't been sent is reported, and still sent",
  scenario({ notify: [{ task: "alert", on: ["dead"], batchWindow: "1h" }] }, async (app) => {
    await app.plant("fail");
    await app.kron.jobs.removeMany({ group: marker });
    is(await codeOf(() => app.kron.checkpoint()), "KRON_ERASURE_INCOMPLETE");

    await app.clock.advance("1d");
    is(app.alerts.length, 1);
    equal(app.find(), []);
  }),
);

test(
  "deletes the files that recovery set aside, but not the audit log's",
  scenario({}, async (app) => {
    await app.plant();
    const names = ["kron.aof.torn-1", "kron.snapshot.damaged-1", "kron.snapshot.pages.damaged-1", "kron.audit.torn-1"];
    for (const name of names) writeFileSync(join(app.dataDir, name), marker);

    await app.kron.jobs.removeMany({ group: marker });
    await app.kron.checkpoint();
    equal(app.find(), ["kron.audit.torn-1"]);
  }),
);

test(
  "a pass that nobody asked for leaves a file that was set aside for a day",
  scenario({}, async (app) => {
    const setAside = (): string[] => {
      const names = ["kron.aof.torn-", "kron.snapshot.pages.damaged-"].map((name) => `${name}${app.clock.nowMs()}-2`);
      for (const name of names) writeFileSync(join(app.dataDir, name), marker);
      return names;
    };
    const plantAndWait = async (): Promise<string[]> => {
      await app.plant();
      await app.kron.jobs.removeMany({ group: marker });
      await app.clock.advance("22h");
      const names = setAside();
      await app.clock.advance("2h");
      equal(app.find().sort(), names);
      return names;
    };

    const names = await plantAndWait();
    await app.open();
    await app.clock.advance("21h");
    equal(app.find().sort(), names);
    await app.clock.advance("61m");
    equal(app.find(), []);

    await plantAndWait();
    await app.kron.checkpoint();
    equal(app.find(), []);
  }),
);

test(
  "a shutdown finishes an overdue pass",
  scenario({}, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    await app.kron.shutdown();
    not.equal(app.find(), []);

    await app.clock.advance("1d");
    await app.open();
    await app.kron.shutdown();
    equal(app.find(), []);
  }),
);

const later = { id: "job", after: "9d" };
const replacements: Readonly<Record<string, (app: App) => Promise<() => Promise<unknown>>>> = {
  async "an updated payload"({ kron }) {
    await kron.enqueue("echo", marker, later);
    return () => kron.jobs.update("job", { payload: "anonymous" });
  },
  async "a merged payload"({ kron }) {
    await kron.enqueue("echo", marker.repeat(20_000), later);
    return () => kron.enqueue("echo", "anonymous", { ...later, unique: "waiting" });
  },
  async "a timer's old payload"({ kron }) {
    await kron.schedule("timer", { every: "9d", task: "echo", payload: marker });
    return () => kron.schedule("timer", { every: "9d", task: "echo", payload: "anonymous" });
  },
  async "a timer's old tag"({ kron }) {
    await kron.schedule("timer", { every: "9d", task: "echo", tags: [marker] });
    return () => kron.schedule("timer", { every: "9d", task: "echo", tags: ["anonymous"] });
  },
  async "a step that a restart forgot"({ kron, clock }) {
    const results = [marker];
    kron.task("lookup", async ({ step, sleep }) => {
      await step("find", () => results.pop());
      await sleep("pause", "9d");
    });
    await kron.enqueue("lookup", undefined, { id: "job" });
    await clock.advance("1s");
    return () => kron.jobs.update("job", { payload: null }, { from: "find" });
  },
};

for (const [name, prepare] of Object.entries(replacements)) {
  test(`erases ${name}, on demand or within a day`, async () => {
    for (const erase of [(app: App) => app.kron.checkpoint(), (app: App) => app.clock.advance("1d")]) {
      await scenario({}, async (app) => {
        const replace = await prepare(app);
        await app.kron.checkpoint();
        await replace();
        not.equal(app.find(), []);

        await erase(app);
        equal(app.find(), []);
      })();
    }
  });
}

test("fails while a segment can't be deleted, and tries again by itself", async () => {
  let isStuck = false;
  const remove: Disk["remove"] = (path) => {
    if (isStuck && /kron\.aof\.\d/.test(path)) throw diskError("EPERM");
    nodeDisk.remove(path);
  };

  await scenario({ disk: { ...nodeDisk, remove } }, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    isStuck = true;
    const error = await app.kron.checkpoint().catch((cause) => cause);
    equal(error?.details, { left: [{ kind: "files", names: app.find() }] });

    isStuck = false;
    await app.clock.advance("2m");
    equal(app.find(), []);
  })();
});

for (const [fault, isAtStart] of [
  ["EIO", false],
  ["EACCES", false],
  ["EACCES", true],
] as const) {
  test(`keeps and reports a history file that gives ${fault}${isAtStart ? " from the start" : ""}`, async () => {
    let isFailing = false;
    const fail = (): void => {
      if (isFailing) throw diskError(fault);
    };

    const options = { disk: watchJobHistory({ onRead: fail, ...(fault === "EACCES" && { onOpen: fail }) }) };
    await scenario(options, async (app) => {
      await app.plant();
      await app.kron.jobs.removeMany({ group: marker });
      isFailing = true;
      if (isAtStart) await app.open(options);
      const error = await app.kron.checkpoint().catch((cause) => cause);
      equal(error?.details, { left: [{ kind: "files", names: app.find() }] });

      isFailing = false;
      await app.clock.advance("2m");
      equal(app.find(), []);
      is((await app.kron.jobs.history("other")).length, 1);
    })();
  });
}

/** Leaves captured output for the job that stays, as if its run had printed the marker just now. */
async function plantOutput(app: App): Promise<void> {
  await app.kron.enqueue("echo", "someone else", { id: "other" });
  await app.clock.advance("1s");
  const [run] = await app.kron.jobs.history("other");
  const path = runLogPath(app.dataDir, "other", `${run?.runId}`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, marker);
  utimesSync(path, new Date(app.clock.nowMs()), new Date(app.clock.nowMs()));
  await app.open();
}

test(
  "deletes expired output after a restart, though nothing prints again",
  scenario({}, async (app) => {
    await plantOutput(app);
    await app.clock.advance("6d");
    not.equal(app.find(), []);
    await app.clock.advance("2d");
    equal(app.find(), []);
  }),
);

test(
  "a checkpoint deletes output that has just expired",
  scenario({}, async (app) => {
    await plantOutput(app);
    await app.open({ output: { age: "10m" } });
    await app.clock.advance("9m");
    await app.kron.checkpoint();
    not.equal(app.find(), []);

    await app.clock.advance("2m");
    await app.kron.checkpoint();
    equal(app.find(), []);
  }),
);

test.slow("a crash or a full disk before any rename loses nothing, and the pass is repeated", async () => {
  for (let failAt = 1, isDone = false; !isDone; failAt++) {
    const crashed = freshDirectory();
    let remaining = 0;
    let dataDir = "";
    const rename: Disk["rename"] = (from, to) => {
      if (--remaining !== 0) return nodeDisk.rename(from, to);
      cpSync(dataDir, crashed, { recursive: true, filter: (path) => !/kron\.(sock|lock)/.test(path) });
      throw diskError("ENOSPC");
    };

    await scenario({ disk: { ...nodeDisk, rename } }, async (app) => {
      await app.plant();
      await app.kron.jobs.removeMany({ group: marker });
      ({ dataDir } = app);
      remaining = failAt;
      await codeOf(() => app.kron.checkpoint());
      isDone = remaining > 0;
      remaining = 0;
      ok(!isDone || failAt > 4, "a pass renames a segment, two snapshots, and some history");

      for (const directory of existsSync(crashed) ? [dataDir, crashed] : []) {
        await app.close().catch(() => undefined);
        const reopened = Object.assign(new App(), { dataDir: directory });
        await reopened.clock.advance("2d");
        await reopened.open();
        await reopened.clock.advance("1s");
        equal(reopened.find(), [], `rename ${failAt}`);
        is((await reopened.kron.jobs.get("other"))?.result, "someone else");
        await reopened.close();
      }
    })().catch((error) => (error.code === "KRON_JOURNAL_FAILED" ? undefined : Promise.reject(error)));
  }
});

test.slow("moves payloads in batches, so that it needs little more disk", async () => {
  let peakBytes = 0;
  let measure = (): number => 0;
  const remove: Disk["remove"] = (path) => {
    peakBytes = Math.max(peakBytes, measure());
    nodeDisk.remove(path);
  };

  await scenario({ disk: { ...nodeDisk, remove } }, async (app) => {
    const payloadOf = (n: number): string => `${n % 8 === 0 ? marker : n} `.padEnd(250_000, "y");
    for (let n = 0; n < 160; n++)
      await app.kron.enqueue("echo", payloadOf(n), { id: `${n}`, after: "1d", ...(n % 8 === 0 && { group: marker }) });
    await app.kron.checkpoint();

    const directory = join(app.dataDir, "payloads");
    measure = () =>
      nodeDisk.list(directory).reduce((sum, name) => sum + (nodeDisk.stat(join(directory, name))?.bytes ?? 0), 0);
    const before = measure();
    await app.kron.jobs.removeMany({ group: marker });
    await app.kron.checkpoint();

    equal(app.find(), []);
    ok(peakBytes > before && peakBytes < 1.3 * before, `${peakBytes} bytes, from ${before}`);
    for (const n of [1, 77, 159]) ok((await app.kron.jobs.get(`${n}`))?.payload === payloadOf(n));
  })();
});

test.slow("a pass reads about as much of a history that's ten times the size", async () => {
  const measure = async (dayCount: number): Promise<number> => {
    let readBytes = 0;
    const disk = watchJobHistory({ onRead: (bytes) => (readBytes += bytes) });

    await scenario({ disk, history: { age: "365d" } }, async (app) => {
      await app.plant();
      for (let day = 0; day < dayCount; day += 4) {
        await app.kron.enqueue("echo", randomBytes(50_000));
        await app.clock.advance("4d");
        await app.kron.checkpoint();
      }

      await app.kron.jobs.removeMany({ group: marker });
      readBytes = 0;
      await app.kron.checkpoint();
      equal(app.find(), []);
    })();
    return readBytes;
  };

  const [small, large] = [await measure(8), await measure(80)];
  ok(small > 0 && large < 1.5 * small, `${large} bytes, up from ${small}`);
});

test.slow("after a restart, or very many removals, a pass skips the files whose jobs are all still there", async () => {
  let readBytes = 0;
  const disk = watchJobHistory({ onRead: (bytes) => (readBytes += bytes) });
  const options = { disk, profile: "edge", durability: "everysec", history: { size: "8MB" } } as const;

  await scenario(options, async (app) => {
    for (let from = 0; from < 28_000; from += 1_000) {
      const labelOf = (at: number) => (from === 0 && at < 300 ? { group: `${marker}-${Number(at === 0)}` } : {});
      await app.kron.enqueueMany(
        Array.from({ length: 1_000 }, (_, at) => ({ task: "echo", payload: randomBytes(100), ...labelOf(at) })),
      );
      await app.clock.advance("1s");
    }
    await app.kron.checkpoint();
    const sizes = globSync(join(app.dataDir, "history", "jobs-*")).map((path) => statSync(path).size);
    const storedBytes = sizes.reduce((sum, size) => sum + size);

    for (const group of [`${marker}-0`, `${marker}-1`]) {
      await app.kron.jobs.removeMany({ group });
      if (group.endsWith("1")) await app.open(options);
      readBytes = 0;
      await app.kron.checkpoint();
      equal(app.find(group), []);
      ok(readBytes < 0.8 * storedBytes, `${readBytes} of ${storedBytes} bytes`);
    }
  })();
});

test("a history file is rewritten without a sync that blocks the event loop", async () => {
  const paths = new Map<unknown, string>();
  const blockingSyncs: string[] = [];
  const disk: Disk = {
    ...nodeDisk,
    openWrite(path, options) {
      const file = nodeDisk.openWrite(path, options);
      paths.set(file, path);
      return file;
    },
    syncDataNow(file) {
      blockingSyncs.push(paths.get(file) ?? "");
      nodeDisk.syncDataNow(file);
    },
  };

  await scenario({ disk }, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    await app.kron.checkpoint();
    equal([app.find(), blockingSyncs.filter((path) => path.includes(".seg"))], [[], []]);
  })();
});

test(
  "a pass that skips a file still erases its rows when they expire",
  scenario({}, async (app) => {
    app.kron.task("brief", { history: { age: "10d" } }, () => undefined);
    await app.kron.enqueue("brief", "zq7brief");
    await app.plant();
    await app.clock.advance("5d");
    await app.kron.enqueue("echo", "zq7late", { id: "late" });
    await app.clock.advance("1s");
    await app.kron.jobs.remove("late");
    await app.kron.checkpoint();
    equal(app.find("zq7late"), []);

    await app.clock.advance("6d");
    equal(app.find("zq7brief"), []);
    not.equal(app.find(), []);
    await app.clock.advance("20d");
    equal(app.find(), []);
  }),
);

test("data from format 8 can be erased from the first start", async () => {
  const app = new App();
  loadDirectory(join(usedStatesPath, "format-8", "directory"), app.dataDir);
  await app.open();
  try {
    await app.kron.enqueue("echo", marker, { id: "removed" });
    await app.clock.advance("1s");
    not.equal(app.find(), []);

    await app.kron.jobs.remove("removed");
    await app.kron.checkpoint();
    equal(app.find(), []);
  } finally {
    await app.close();
  }
});

test("callers that are waiting share one pass", async () => {
  let segmentCount = 0;
  const remove: Disk["remove"] = (path) => {
    if (/kron\.aof\.\d/.test(path)) segmentCount += 1;
    nodeDisk.remove(path);
  };

  await scenario({ disk: { ...nodeDisk, remove } }, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    await Promise.all(Array.from({ length: 6 }, () => app.kron.checkpoint()));

    equal(app.find(), []);
    ok(segmentCount > 0 && segmentCount <= 2, `${segmentCount} passes`);
  })();
});

test("on the edge profile, a small app's pass writes under 256 KiB", async () => {
  let writtenBytes = 0;
  const write: Disk["write"] = (file, bytes, position) => {
    writtenBytes += bytes.length;
    return nodeDisk.write(file, bytes, position);
  };

  await scenario({ profile: "edge", disk: { ...nodeDisk, write } }, async (app) => {
    await app.plant();
    await app.kron.jobs.removeMany({ group: marker });
    writtenBytes = 0;
    await app.kron.checkpoint();

    equal(app.find(), []);
    ok(writtenBytes < 256 * 1024, `${writtenBytes} bytes`);
  })();
});

test.run();
