import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { AppInstances, ReloadWatcher } from "../../src/supervisor/app-instances.ts";
import { minChecksOverLimit } from "../../src/supervisor/memory-guard.ts";
import { parseSuperviseOptions, type SuperviseOptions } from "../../src/supervisor/supervise-options.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("reload watcher");

test("does nothing without a path or a memory limit", async () => {
  const rig = new Rig({});
  await rig.watcher.start();
  equal([rig.lines, rig.clock.pendingTimeouts], [[], 0]);
});

test("samples memory only once the process is ready, and reloads after several samples", async () => {
  const rig = new Rig({ maxMemory: "16MB" });
  await rig.watcher.start();
  await rig.sample(minChecksOverLimit);
  rig.ready();
  await rig.sample(minChecksOverLimit - 1);
  is(rig.spawnCount, 1);

  await rig.sample(1);
  is(rig.spawnCount, 2);
});

test("a sample that's in progress at stop() neither reloads nor schedules another", async () => {
  const rig = new Rig({ maxMemory: "16MB" });
  await rig.watcher.start();
  rig.ready();
  await rig.sample(minChecksOverLimit - 1);

  const views = rig.instances.views();
  rig.instances.views = () => {
    rig.watcher.stop();
    return views;
  };
  await rig.clock.advance("1s");
  equal([rig.spawnCount, rig.clock.pendingTimeouts], [1, 0]);
});

test.slow("doesn't watch files if it's stopped while starting", async () => {
  const rig = new Rig({ watchPath: [scratchDirectory()] });
  await Promise.all([rig.watcher.start(), rig.watcher.stop()]);
  is(rig.clock.pendingTimeouts, 0);
});

test.slow("reloads a command, which has no script to wait for", async () => {
  const directory = scratchDirectory();
  const rig = new Rig({ watchPath: [directory] });
  await rig.watcher.start();
  writeFileSync(join(directory, "app.js"), "");
  await until(() => rig.clock.advance("1s").then(() => rig.lines.length > 0), "the change is reported");
  rig.watcher.stop();
  is(rig.hasReloaded, true);
});

test.run();

/** Watches this process's memory, as if it were the app. */
class Rig {
  readonly clock = new VirtualClock();
  readonly lines: string[] = [];
  readonly instances: AppInstances;
  readonly watcher: ReloadWatcher;
  ready: () => void = () => undefined;
  spawnCount = 0;
  hasReloaded = false;

  constructor(options: SuperviseOptions) {
    const noop = (): void => undefined;
    const app = parseSuperviseOptions("npm", [], options, { version: process.version, stripsTypes: false });
    const spawn = ({ ready }: { ready(): void }) => {
      this.ready = ready;
      this.spawnCount += 1;
      return { pid: process.pid, signal: noop };
    };

    this.instances = new AppInstances({
      processes: [{ spawn, drain: async () => undefined, interrupt: async () => undefined }],
      policy: app.policy,
      clock: new VirtualClock(),
      report: noop,
      onAwaitedChange: noop,
    });
    this.instances.start();
    this.watcher = new ReloadWatcher(this.instances, {
      app,
      dataDir: "data",
      runtime: this,
      print: (line) => this.lines.push(line),
      reload: () => {
        this.hasReloaded = true;
      },
    });
  }

  async sample(count: number): Promise<void> {
    for (let samples = 0; samples < count; samples++) {
      await this.clock.advance("1s");
      await until(() => this.clock.pendingTimeouts > 0, "the next sample is scheduled");
    }
  }
}
