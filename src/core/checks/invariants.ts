/**
 * Invariants that hold for the state after any log. Tests check them after every entry, and `kron doctor` checks them for a data directory.
 * Takes time linear in the size of the state.
 */

import { isDone, Status } from "../model/outcome.ts";
import { failuresMax, firstFailuresKept, lastAttemptOf, type Run } from "../model/run.ts";
import { isOneShot } from "../plan/recurrence.ts";
import type { State } from "../state/state.ts";

/** Returns a description of each violated invariant, or an empty array if the state is consistent. */
export function checkState(state: State): string[] {
  const problems: string[] = [];
  const tallies = checkRuns(state, problems);
  checkWorkers(state, problems);
  checkTable(state, problems);
  checkDefinitions(state, problems);
  for (let slot = 0; slot < state.timers.slotCount; slot++) {
    if (state.timers.idOf(slot) === undefined) checkEmptySlot(state, slot, problems);
    else checkTimer(state, slot, tallies.get(slot), problems);
  }
  checkRetired(state, problems);
  return problems;
}

function checkTable(state: State, problems: string[]): void {
  const { timers } = state;
  let present = 0;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const id = timers.idOf(slot);
    if (id === undefined) continue;
    present += 1;
    if (timers.slotOf(id) !== slot) problems.push(`timer "${id}" can't be found by its ID`);
    if (timers.resolve(timers.reference(slot)) !== slot) problems.push(`timer "${id}" can't be found by its reference`);
  }
  if (present !== timers.size) problems.push(`the timer count is ${timers.size}, but should be ${present}`);
  for (const name of ["appliedIndex", "appliedTerm", "recordCount", "atMs"] as const) {
    if (!isCount(state[name])) problems.push(`${name} is ${state[name]}`);
  }
}

function checkDefinitions(state: State, problems: string[]): void {
  const { timers, definitions } = state;
  const users = new Map<number, number>();
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (timers.idOf(slot) === undefined) continue;
    const number = timers.definition.get(slot);
    users.set(number, (users.get(number) ?? 0) + 1);
  }
  for (const [number, count] of users) {
    const counted = definitions.usersOf(number);
    if (counted !== count)
      problems.push(`definition ${number} has a reference count of ${counted}, but should have ${count}`);
  }
  for (const number of definitions.numbers()) {
    if (!users.has(number)) problems.push(`definition ${number} isn't used by any timer`);
  }
}

function checkEmptySlot(state: State, slot: number, problems: string[]): void {
  const [, ...numbers] = state.timers.numbers(slot);
  if (numbers.some((number) => number !== 0)) problems.push(`unused timer index ${slot} has leftover column values`);
  if (state.timers.payloads.has(slot)) problems.push(`unused timer index ${slot} has a leftover payload`);
}

function checkTimer(state: State, slot: number, tally: RunTally | undefined, problems: string[]): void {
  const { timers } = state;
  const name = `timer "${timers.idOf(slot)}"`;
  for (const number of timers.numbers(slot))
    if (!isCount(number)) problems.push(`${name} has the invalid column value ${number}`);
  const { live, running, waiting } = tally ?? { live: 0, running: 0, waiting: 0 };
  for (const [kind, column, found] of [
    ["live", timers.liveRuns, live],
    ["running", timers.runningRuns, running],
    ["waiting", timers.waitingRuns, waiting],
  ] as const) {
    if (column.get(slot) !== found)
      problems.push(`${name} has a ${kind} run count of ${column.get(slot)}, but should have ${found}`);
  }
  if (timers.revision.get(slot) > state.recordCount)
    problems.push(`${name} was defined by a record that doesn't exist yet`);
  if (timers.lastOutcome.get(slot) > 5) problems.push(`${name} has an unknown last outcome`);
  checkStatus(state, slot, name, problems);
  if (state.definitions.usersOf(timers.definition.get(slot)) === 0) problems.push(`${name} has no definition`);
  else checkRule(state, slot, name, problems);
}

function checkStatus(state: State, slot: number, name: string, problems: string[]): void {
  const { timers } = state;
  const status = timers.status.get(slot);
  if (status < Status.ACTIVE || status > Status.RUN_CANCELLED)
    problems.push(`${name} has the unknown status ${status}`);
  if (isDone(status) && timers.nextAtMs.get(slot) !== 0) problems.push(`${name} is finished but has a due time`);
  const isRetired = isDone(status) && timers.liveRuns.get(slot) === 0;
  if (isRetired !== state.retired.has(slot)) {
    problems.push(isRetired ? `${name} is finished but not retired` : `${name} is retired but not finished`);
  }
}

/** The status and due time must be consistent with the schedule. */
function checkRule(state: State, slot: number, name: string, problems: string[]): void {
  const { timers } = state;
  const definition = state.definitionOf(slot);
  const status = timers.status.get(slot);
  const nextAtMs = timers.nextAtMs.get(slot);
  const isOnce = isOneShot(definition);
  const isEnded = isDone(status) && status !== Status.CANCELLED;
  if (isEnded && !isOnce) problems.push(`${name} is recurring but marked completed or dead`);
  if (nextAtMs === 0) {
    const mayHalt = isDone(status) || timers.liveRuns.get(slot) > 0 || definition.schedule.kind === "cron";
    if (!mayHalt) problems.push(`${name} has neither a due time nor a run that would set one`);
    return;
  }
  const lastMs = timers.lastScheduledAtMs.get(slot);
  const isNew = isOnce ? nextAtMs !== lastMs : nextAtMs > lastMs;
  if (!isNew) problems.push(`${name} is due at ${nextAtMs}, which is not after ${lastMs}`);
}

function checkRetired(state: State, problems: string[]): void {
  const { retired, timers } = state;
  for (const slot of retired.keys())
    if (timers.idOf(slot) === undefined) problems.push(`unused timer index ${slot} is marked retired`);
}

function isCount(value: number): boolean {
  return Number.isInteger(value) && value >= 0;
}

/** Checks that leases and per-worker attempt counts match the running attempts. */
function checkWorkers(state: State, problems: string[]): void {
  const counts = new Map<number, number>();
  let leased = 0;
  for (const run of state.runs.values()) {
    if (run.state !== "running" || run.worker === 0) continue;
    leased += 1;
    counts.set(run.worker, (counts.get(run.worker) ?? 0) + 1);
    if (state.workers.get(run.worker) === undefined) problems.push(`run ${run.id} is leased to an unknown worker`);
    // An attached app may have inherited the attempt from the leader that used to run in its process.
    if (run.token <= run.worker && !state.workers.isApp(run.worker))
      problems.push(`run ${run.id} was claimed by a worker that hadn't registered yet`);
    const lastToken = state.timers.lastToken.get(run.slot);
    if (run.token > lastToken)
      problems.push(`run ${run.id} has token ${run.token}, but its timer's last token is ${lastToken}`);
  }
  if (leased !== state.leasedCount) problems.push(`the lease count is ${state.leasedCount}, but should be ${leased}`);
  for (const worker of state.workers.values()) {
    const { number, id, runningCount } = worker;
    if (state.workers.withId(id) !== worker) problems.push(`worker "${id}" can't be found by its ID`);
    const count = counts.get(number) ?? 0;
    if (runningCount !== count)
      problems.push(`worker "${id}" has an attempt count of ${runningCount}, but should have ${count}`);
  }
}

interface RunTally {
  live: number;
  running: number;
  waiting: number;
  /** Running attempts that started after the timer's last change, and are therefore subject to its current limits. */
  runningByRule: number;
}

/** Checks every live run. Returns the counts, keyed by timer index. */
function checkRuns(state: State, problems: string[]): ReadonlyMap<number, RunTally> {
  const tallies = new Map<number, RunTally>();
  const tokens = new Set<number>();
  let running = 0;
  for (const run of state.runs.values()) {
    if (state.runs.get(run.id) !== run) problems.push(`run ${run.id} is stored under another ID`);
    if (state.timers.resolve(run.timer) !== run.slot) {
      problems.push(`run ${run.id} has no timer`);
      continue;
    }
    checkNumbers(state, run, problems);
    checkAttempts(state, run, problems);
    if (run.token !== 0 && tokens.has(run.token)) problems.push(`run ${run.id} shares its fencing token`);
    tokens.add(run.token);
    count(state, tallies, run);
    if (run.state === "running") running += 1;
  }
  if (running !== state.runningCount)
    problems.push(`the running attempt count is ${state.runningCount}, but should be ${running}`);
  for (const [slot, tally] of tallies) checkOverlap(state, slot, tally, problems);
  return tallies;
}

function checkNumbers(state: State, run: Run, problems: string[]): void {
  const { id, token } = run;
  if (!Number.isInteger(id) || id < 1 || id > state.recordCount)
    problems.push(`run ${id} wasn't created by any record`);
  if (run.interruptions > run.attempt) problems.push(`run ${id} has more interruptions than attempts`);
  if (token > state.recordCount) problems.push(`run ${id} has a token that wasn't issued by any record`);
  if (run.attempt > 0 && token < id) problems.push(`run ${id} has a token older than the run itself`);
}

/** The run's state, attempt number, token, retry time, and failures must be consistent. */
function checkAttempts(state: State, run: Run, problems: string[]): void {
  const failed = run.failures?.length ?? 0;
  const failedInAll = Math.max(0, run.state === "running" ? run.attempt - 1 : run.attempt);
  const isRemembered = failed === Math.min(failedInAll, failuresMax);
  const hasToken = run.token !== 0 && run.startedAtMs >= 0;
  switch (run.state) {
    case "waiting":
      if (run.attempt !== 0 || failed !== 0 || run.token !== 0 || run.retryAtMs !== 0) {
        problems.push(`run ${run.id} is waiting but has already started`);
      }
      break;
    case "running":
      if (run.attempt < 1 || !isRemembered || !hasToken || run.retryAtMs !== 0) {
        problems.push(`run ${run.id} is running but has no valid attempt`);
      }
      break;
    case "retrying":
      if (run.attempt < 1 || !isRemembered || !hasToken || run.retryAtMs === 0) {
        problems.push(`run ${run.id} is retrying but has no valid failure`);
      }
      break;
    default:
      problems.push(`run ${run.id} is ${run.state} but still listed as live`);
  }
  run.failures?.forEach((failure, index) => {
    const isEarly = failedInAll <= failuresMax || index < firstFailuresKept;
    const expected = isEarly ? index + 1 : failedInAll - failuresMax + index + 1;
    if (failure.attempt !== expected) problems.push(`run ${run.id} has failures out of order`);
  });
  const { timers, definitions } = state;
  const number = timers.definition.get(run.slot);
  // An earlier definition may have allowed more attempts.
  if (definitions.usersOf(number) === 0 || timers.revision.get(run.slot) > run.id) return;
  const maxAttempts = lastAttemptOf(run, definitions.get(number).retry);
  const promised = run.state === "retrying" ? run.attempt + 1 : run.attempt;
  if (promised > maxAttempts) problems.push(`run ${run.id} has attempt ${promised} of ${maxAttempts}`);
}

function count(state: State, tallies: Map<number, RunTally>, run: Run): void {
  const tally = tallies.get(run.slot) ?? { live: 0, running: 0, waiting: 0, runningByRule: 0 };
  tallies.set(run.slot, tally);
  tally.live += 1;
  if (run.state === "waiting") tally.waiting += 1;
  if (run.state !== "running") return;
  tally.running += 1;
  if (run.token > state.timers.revision.get(run.slot)) tally.runningByRule += 1;
}

/** Attempts that started under the current limits must respect them. */
function checkOverlap(state: State, slot: number, tally: RunTally, problems: string[]): void {
  const { timers, definitions } = state;
  const number = timers.definition.get(slot);
  if (definitions.usersOf(number) === 0 || tally.runningByRule === 0) return;
  const { overlap, concurrency } = definitions.get(number);
  // Prefetched attempts count as running, which allows up to twice the limit.
  const runningMax = overlap === "allow" ? 2 * concurrency : 1;
  if (runningMax > 0 && tally.running > runningMax) {
    problems.push(`timer "${timers.idOf(slot)}" has ${tally.running} running attempts (limit: ${runningMax})`);
  }
}
