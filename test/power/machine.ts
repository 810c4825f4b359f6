/** A volume that runs Kron and loses power, along with the ledger that's kept outside it. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { Deadline } from "../../scripts/harness/deadline.ts";
import { LoopVolume } from "../../scripts/harness/loop-volume.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Seeded } from "../support/seeded.ts";
import type { KronOptions } from "../support/shipped.ts";
import { checkWithDoctor } from "../torture/doctor-check.ts";
import type { AppPlan } from "./app.ts";
import { checkLedger, readLedger, type Violation } from "./ledger.ts";
import { type PowerSwitch, type Survival, survivals } from "./power-switch.ts";

/** When and how the power goes. The patterns are POSIX extended regular expressions: see `tripwire.c`. */
export interface Cut {
  readonly before: string;
  /** The cut comes at one of this many matching operations, chosen at random. */
  readonly within: number;
  /** Whether to count from the start of the process, rather than from when the app is busy. */
  readonly isFromStart?: boolean;
  readonly survival?: Survival;
  readonly skipSyncs?: string;
}

const volumeMebibytes = 512;
const processTimeoutMs = 60_000;
/** Far more than a process enqueues before its cut, so that IDs never repeat. */
const maxJobsPerProcess = 1_000_000;

export class Machine {
  readonly volume: LoopVolume;
  readonly dataDir: string;
  readonly ledgerPath: string;
  cutCount = 0;
  /** See `AppPlan`. */
  hasBacklog = false;
  isErasing = false;
  readonly #workingPath: string;
  readonly #power: PowerSwitch;
  readonly #options: KronOptions;
  readonly #random: Seeded;

  constructor(power: PowerSwitch, options: KronOptions, seed: number) {
    this.#random = new Seeded(seed);
    // Turn off the flushes with which ext4 covers for programs that forget to sync.
    const mountOptions = [this.#random.pick(["data=ordered", "data=writeback"]), "noauto_da_alloc", "commit=600"];
    this.volume = new LoopVolume(volumeMebibytes, mountOptions);

    this.dataDir = join(this.volume.path, "app", "data");
    this.ledgerPath = join(this.volume.directory, "ledger.jsonl");
    this.#workingPath = join(this.volume.directory, "working");
    this.#power = power;
    this.#options = { ...options, dataDir: this.dataDir };
    writeFileSync(this.ledgerPath, "");
  }

  /** Runs the app until the cut. */
  async work(cut: Cut): Promise<void> {
    await this.#runAndCut(this.#appArgs("work"), cut);
  }

  /** Runs the app until everything that's due has finished, and returns what the ledger shows. */
  async drain(): Promise<Violation[]> {
    await this.#run(this.#appArgs("drain"));
    return checkLedger(readLedger(this.ledgerPath), this.#options.history !== undefined);
  }

  /** Runs a `kron` command, and resolves to whether it finished. If it beats the cut, the power goes right afterward. */
  async command(args: readonly string[], cut?: Cut): Promise<boolean> {
    const commandLine = [repositoryPath("dist/lib/kron.js"), ...args, "--data-dir", this.dataDir];
    const operation = await (cut === undefined ? this.#run(commandLine) : this.#runAndCut(commandLine, cut));
    return operation === undefined;
  }

  /** Throws if the cuts lost anything, damaged the directory, or left something behind. */
  async verify(): Promise<void> {
    assert.deepEqual(await this.drain(), []);

    const expected = { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: false };
    assert.deepEqual(await checkWithDoctor(["--data-dir", this.dataDir], expected, false), []);

    assert.strictEqual(readFileSync(join(this.dataDir, ".gitignore"), "utf8"), "*\n");
    assert.deepEqual(readdirSync(dirname(this.dataDir)), ["data"]);
  }

  #appArgs(goal: AppPlan["goal"]): string[] {
    const plan: AppPlan = {
      goal,
      hasBacklog: this.hasBacklog,
      isErasing: this.isErasing,
      options: this.#options,
      ledgerPath: this.ledgerPath,
      workingPath: this.#workingPath,
      firstSeed: this.#random.seed + this.cutCount * maxJobsPerProcess,
    };
    return [repositoryPath("dist/test/power/app.js"), JSON.stringify(plan)];
  }

  async #runAndCut(args: readonly string[], cut: Cut): Promise<string | undefined> {
    rmSync(this.#workingPath, { force: true });
    const operation = await this.#run(args, {
      LD_PRELOAD: this.#power.tripwire,
      // With io_uring, Node.js would sync without calling the library.
      UV_USE_IO_URING: "0",
      POWER_VOLUME: this.volume.path,
      POWER_PATTERN: cut.before,
      POWER_COUNT: String(this.#random.int(1, cut.within)),
      POWER_ARMED_BY: cut.isFromStart ? undefined : this.#workingPath,
      POWER_SKIP_SYNCS: cut.skipSyncs,
    });

    const survival = cut.survival ?? this.#random.pick(survivals);
    // File sizes vary between runs, and mustn't affect the later cuts.
    await this.#power.cycle(this.volume, survival, new Seeded(this.#random.int(0, 2 ** 30)));
    this.cutCount += 1;

    console.log(`  cut ${operation === undefined ? "after exit" : `before ${operation}`}, keeping ${survival}`);
    return operation;
  }

  /** Resolves to the operation at which the tripwire killed the process, or undefined if it succeeded. */
  async #run(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string | undefined> {
    // The tripwire kills a whole process group, so the child needs its own.
    const child = spawn(process.execPath, args, { env: { ...process.env, ...env }, detached: true });
    killOnExit(child);

    let output = "";
    const append = (text: string): void => {
      output += text;
    };
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", append);

    const deadline = new Deadline(processTimeoutMs, () => {
      append(`\nTimed out waiting for ${env.POWER_PATTERN ?? "it to exit"}`);
      child.kill("SIGKILL");
    });
    const [code, signal] = await once(child, "close").finally(() => deadline.clear());

    const operation = /^TRIPPED (.*)$/m.exec(output)?.[1];
    if (operation === undefined && code !== 0)
      throw new Error(`${args[0]} exited with ${code ?? signal}:\n${output.slice(-4_000)}`);
    return operation;
  }
}
