/** Runs the same crontabs on Debian's cron and on Kron. cron gets its own spool in a mount namespace, and a fast clock. */

import { strictEqual } from "node:assert/strict";
import { execSync, spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { LiveProcess } from "../../bin/live-process.ts";
import { guideSuite, type KronContext, type PeerContext } from "./guide.ts";

const test = guideSuite("crontab");
const canRun = spawnSync("unshare", ["--mount", "faketime", "now", "apt-get", "--version"]).status === 0;
test.skipRest(canRun ? undefined : "Debian's cron needs root, apt-get, and faketime");

const unpacked = scratchDirectory();
const tomorrow = new Date(Date.now() + 86_400_000).toISOString().slice(0, 10);
Object.assign(process.env, { INHERITED: "inherited", SHELL: "/bin/bash", LOGNAME: "ada" });

// Installing the package would start a daemon that runs this machine's crontabs.
test.before(() => {
  execSync("apt-get download cron && dpkg -x cron*.deb .", { cwd: unpacked, stdio: "pipe" });
});

test.scenario("commands get the same shell, directory, variables, and input", {
  quotes: ["% ends the command, and the rest of the line becomes its standard input"],
  ...onBoth(
    ['PRICE = "$5 each"', '* * * * * echo "$PRICE,$0,$(tr a-z A-Z | xargs),50\\%" >> log%one%two'],
    async ({ boot, lines }) => {
      await (await boot("01:00")).runUntil(() => lines().length > 0);
      return lines()[0];
    },
  ),
  both: "$5 each,/bin/sh,ONE TWO,50%",
});

test.scenario("only Kron passes on its own environment", {
  quotes: ["**Jobs inherit Kron's environment,** including `PATH`, `SHELL`, and `LOGNAME`"],
  ...onBoth(['@reboot echo "$INHERITED,$SHELL,$LOGNAME" >> log'], async ({ boot, lines }) => {
    await (await boot("01:00")).runUntil(() => lines().length > 0);
    return lines();
  }),
  difference: { peer: [",/bin/sh,root"], kron: ["inherited,/bin/bash,ada"] },
});

test.scenario("a failure isn't retried, and doesn't stop the schedule", {
  quotes: ["| Failures aren't retried | `retry: false` |"],
  ...onBoth(["@reboot echo once >> log; false", "* * * * * echo tick >> log; false"], async ({ boot, lines }) => {
    await (await boot("01:00")).runUntil(() => lines("tick").length >= 3 && lines("once").length > 0);
    return lines("once").length;
  }),
  both: 1,
});

test.scenario("runs overlap", {
  quotes: ['| Runs can overlap | `overlap: "allow"` |'],
  ...onBoth(["* * * * * echo start >> log; sleep 3600; echo end >> log"], async ({ boot, lines }) => {
    // A virtual clock would wait for the first command to exit.
    await (await boot("now")).runUntil(() => lines().length >= 2);
    return lines().slice(0, 2);
  }),
  both: ["start", "start"],
});

test.scenario("a restart catches nothing up, and only Kron repeats @reboot", {
  quotes: ['| Missed runs don\'t catch up | `misfire: "skip"` |', "**`@reboot` runs every time Kron starts,**"],
  ...onBoth(
    ["@reboot echo boot >> log", "0 5 * * * echo missed >> log", "* 6-9 * * * echo tick >> log"],
    async ({ boot, lines }) => {
      const first = await boot("01:00");
      await first.runUntil(() => lines("boot").length > 0);
      await first.stop();

      const second = await boot("06:00");
      await second.runUntil(() => lines("tick").length >= 2);
      await second.stop();
      return lines().filter((line) => line !== "tick");
    },
  ),
  difference: { peer: ["boot"], kron: ["boot", "boot"] },
});

test.run();

interface Daemon {
  runUntil(isDone: () => boolean): Promise<unknown>;
  stop(): Promise<void>;
}

interface Machine {
  /** Loads the crontab, and starts the scheduler at this time tomorrow, or `"now"`. */
  boot(time: string): Promise<Daemon>;
  /** Returns the lines of the file `log`, or just those that equal `text`. */
  lines(text?: string): string[];
}

function onBoth(entries: readonly string[], script: (machine: Machine) => Promise<unknown>) {
  const run = (boot: (home: string, time: string) => Promise<Daemon>): Promise<unknown> => {
    const home = scratchDirectory();
    const log = join(home, "log");
    writeFileSync(join(home, "crontab"), [`HOME=${home}`, 'MAILTO=""', ...entries, ""].join("\n"));

    const read = () => (existsSync(log) ? readFileSync(log, "utf8").split("\n").slice(0, -1) : []);
    return script({
      boot: (time) => boot(home, time),
      lines: (text) => read().filter((line) => line === (text ?? line)),
    });
  };
  return {
    peer: (context: PeerContext) => run((home, time) => bootCron(context, home, time)),
    kron: (context: KronContext) => run((home, time) => bootKron(context, home, time)),
  };
}

async function bootCron({ defer }: PeerContext, home: string, time: string): Promise<Daemon> {
  // cron remembers in /run that the machine has booted.
  mkdirSync(join(home, "run"), { recursive: true });
  const from = time === "now" ? "+0" : `@${tomorrow} ${time}:30`;
  const script = `
    mount -n --bind run /run
    for path in /var/spool /etc/cron.d /dev/shm; do [ ! -d $path ] || mount -n -t tmpfs none $path; done
    [ ! -e /etc/crontab ] || mount -n --bind /dev/null /etc/crontab
    install -D -m 600 crontab /var/spool/cron/crontabs/root
    TZ=UTC exec faketime -f '${from} x30' '${unpacked}/usr/sbin/cron' -f`;
  const cron = new LiveProcess(
    spawn("unshare", ["--mount", "--pid", "--kill-child", "sh", "-ec", script], { cwd: home }),
  );

  defer(() => cron.kill());
  return { runUntil: (isDone) => until(isDone, () => `cron's jobs. ${cron.stderr}`), stop: () => cron.kill() };
}

async function bootKron({ start }: KronContext, home: string, time: string): Promise<Daemon> {
  const dataDir = join(home, "data");
  const imported = await kronAsync(["import", "crontab", join(home, "crontab"), "--tz", "UTC", "--data-dir", dataDir]);
  strictEqual(imported.exitCode, 0, imported.stderr);

  const clock = time === "now" ? undefined : new VirtualClock(`${tomorrow}T${time}:30Z`, { timeout: "5m" });
  const kron = await start({ dataDir, clock });
  return {
    runUntil: (isDone) => until(() => clock?.advance("30s").then(isDone) ?? isDone(), "Kron's jobs", 240_000),
    stop: () => kron.shutdown(),
  };
}
