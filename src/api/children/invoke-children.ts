/** Starts a run's children. The call needs no session, because `apply` accepts one `RUN_INVOKED` per name and run. */

import { parseTraceparent } from "../../attempts/tracing.ts";
import type { InputOf, OutputOf } from "../../contract/operations.ts";
import type { Outcome, Rejection } from "../../core/apply/applied.ts";
import { checkInvoke } from "../../core/apply/steps/apply-children.ts";
import { scopedId, splitScopedId } from "../../core/model/ids.ts";
import { fieldsOf, Kind, type RecordOf } from "../../core/model/record.ts";
import { anyList, type Children, childPrefixOf, findChildren } from "../../core/model/runs/children.ts";
import { parseStepName, tooManyStepsError } from "../../core/model/runs/ledger.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { requireBatchLength } from "../../core/options/batch-size.ts";
import { parseJobs, rejectForChild } from "../../core/options/job-options.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { checkMayInvoke } from "../../core/policy/privileges.ts";
import { exceedsMaxBacklog } from "../../engine/commands/back-pressure.ts";
import { commitBatch } from "../../engine/commands/enqueue/commit-batch.ts";
import { parseJobRegistration } from "../../engine/commands/enqueue/parse-job.ts";
import { planBatch } from "../../engine/commands/enqueue/plan-batch.ts";
import { validateBatch } from "../../engine/commands/enqueue/validate-batch.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { randomId, systemRandom } from "../../system/system.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { requireAttempt } from "../shared/require-attempt.ts";
import { isBeingCancelled, lineOf } from "./ancestors.ts";
import { inTurn, orderedGroupOf, rejectDeadlock } from "./ordered-groups.ts";
import { retryChildren } from "./retry-children.ts";

type Input = InputOf<"run.invoke">;
type Response = OutputOf<"run.invoke">;
type RunInvoked = RecordOf<"RUN_INVOKED">;

/** A recursion that never ends would otherwise fill the backlog, and keep out everyone else's jobs. */
const maxDepth = 1_000;
const afterCancellation: Response = { snoozeMs: 1_000 };
const fullBacklogSnoozeMs = 30_000;

/** Implements `run.invoke`. */
export async function invokeChildren(context: QueryContext, input: Input): Promise<Response> {
  const { engine } = context;
  requireBatchLength(input.jobs);
  for (const job of input.jobs) {
    rejectForChild(job);
    checkMayInvoke(job, input.invocable);
  }

  const run = requireAttempt(engine.state, input);
  return inTurn(engine, run, () => invoke(context, input)).catch(snoozeIfFull);
}

async function invoke(context: QueryContext, input: Input): Promise<Response> {
  const { engine } = context;
  const { state } = engine;
  const name = parseStepName(input.name);
  const run = requireAttempt(state, input);
  engine.requireWritable();

  const earlier = findChildren(run.metadata?.ledger, name);
  const record = earlier === undefined ? newCall(engine, run, name, input) : repeatedCall(run, name, earlier);
  const checked = checkInvoke(state, record);
  // It's a resend, or the run has been cancelled. Either way, the attempt only has to end.
  if (checked.kind === "rejected" && checked.code === "KRON_CONFLICT") return {};
  if (checked.kind === "rejected") throw refusalError(checked);

  // A cancellation moves down one level at a time, and would never catch up with a tree that kept growing.
  const line = lineOf(state, run);
  if (line.some((ancestor) => isBeingCancelled(state, ancestor))) return afterCancellation;

  const outcome = await (earlier === undefined
    ? createChildren(engine, line, input, record)
    : retryChildren(context, line, earlier, record, input.invocable));
  if (outcome === undefined) return afterCancellation;
  if (outcome.kind !== "rejected") return {};

  const isStale = outcome.code === "KRON_TIMER_NOT_FOUND" || outcome.code === "KRON_CONFLICT";
  if (isStale) return invoke(context, input);
  throw new KronError(outcome.code, `Cannot enqueue: ${outcome.reason}`);
}

function refusalError({ code, reason }: Rejection): KronError {
  return code === "KRON_LIMIT_REACHED" ? tooManyStepsError() : new KronError(code, `Cannot invoke: ${reason}`);
}

function newCall({ state }: Engine, run: Run, name: string, { jobs, digest = anyList }: Input): RunInvoked {
  const { tenant, name: parentId } = splitScopedId(state.jobIdOf(run));
  const prefix = scopedId(tenant, childPrefixOf(parentId, name, randomId(systemRandom(), 6)));
  return [Kind.RUN_INVOKED, run.id, run.token, name, prefix, jobs.length, digest];
}

function repeatedCall(run: Run, name: string, { prefix, outcomes, digest }: Children): RunInvoked {
  return [Kind.RUN_INVOKED, run.id, run.token, name, prefix, outcomes.length, digest];
}

function createChildren(engine: Engine, line: readonly Run[], input: Input, record: RunInvoked): Promise<Outcome> {
  if (input.jobs.length === 0) return engine.logWriter.submit(record);
  if (line.length > maxDepth)
    throw optionError("jobs", `Children can't be nested more than ${maxDepth} deep`, "Use a loop with nextRound()");

  const nowMs = engine.clock.nowMs();
  const { tenant, name: prefix } = splitScopedId(fieldsOf(record).prefix);
  const traceparent = parseTraceparent(input.traceparent);
  const inherited = line.map(({ itemIndex }) => engine.state.items.groups.get(itemIndex)).find(Boolean);
  const jobs = parseJobs(input.jobs, systemRandom()).map(({ options }, index) => {
    const job = parseJobRegistration(prefix + index, options, engine.recurrences, nowMs);
    return withGroup(engine, { ...job, id: scopedId(tenant, job.id), traceparent }, inherited);
  });

  validateBatch(jobs);
  const groups = jobs.map((job) => orderedGroupOf(engine, job));
  rejectDeadlock(engine, line, groups);
  return commitBatch(engine, planBatch(engine, jobs, () => false).changes, undefined, record);
}

/** A customer's filter has to find the children of their jobs, but in an ordered queue, a group could deadlock them. */
function withGroup(engine: Engine, child: Registration, group: string | undefined): Registration {
  // An ancestor's group mustn't stand in for one that the task derives.
  engine.queues.derivingTasks.requireOptions(child);
  return child.group === undefined && orderedGroupOf(engine, child) === undefined ? { ...child, group } : child;
}

/** The job was accepted, so it waits for room instead of dying. */
function snoozeIfFull(error: unknown): Response {
  if (!isKronError(error, "KRON_BACKLOG_FULL")) throw error;
  if (exceedsMaxBacklog(error)) throw optionError("jobs", error.message, "Split the children across several calls");
  return { snoozeMs: fullBacklogSnoozeMs, reason: `Its children have to wait. ${error.message}` };
}
