import type { Killer, Mutant } from "./mutant.ts";

const calls = "src/handler/steps/children/child-calls.ts";
const list = "src/handler/steps/children/child-list.ts";
const tasks = "src/handler/steps/children/child-tasks.ts";
const gate = "src/handler/steps/call-gate.ts";
const routes = "src/server/http/timer-handlers.ts";
const privileges = "src/core/policy/privileges.ts";
const handler = (title: string): Killer => ["handler/steps/children", title];
const token = (title: string): Killer => ["client/invoke-tokens.integration", title];

/** Bugs in a handler's side of `invoke` and `invokeMany`, and in what a token may invoke. */
export const childCalls: readonly Mutant[] = [
  {
    bug: "a replay may list its children in another order",
    file: calls,
    from: "isSameList(stored.children, length, digest)",
    to: "true",
    killedBy: handler("in another order"),
  },
  {
    bug: "keepProgress accepts every later list too",
    file: calls,
    from: "stored?.children.digest === anyList",
    to: "false",
    killedBy: handler("only once"),
  },
  {
    bug: "keepProgress accepts a changed list for an earlier run's error",
    file: "src/core/model/runs/restart.ts",
    from: "!progress.isDead || ",
    to: "",
    killedBy: handler("earlier run died"),
  },
  {
    bug: "keepProgress accepts a changed list for any mistake in a call",
    file: "src/core/model/runs/restart.ts",
    from: "errorFields(progress.error as LoggedError).details?.isChangedList === true",
    to: "true",
    killedBy: ["core/apply/apply-children", "only accepts a changed list"],
  },
  {
    bug: "a new call is compared with the list of the one that a restart forgot",
    file: "src/core/model/runs/restart.ts",
    from: " || kind === EntryKind.DIGEST",
    to: "",
    killedBy: handler("forgets the list"),
  },
  {
    bug: "children start without room to carry on after them",
    file: "src/handler/steps/call-matcher.ts",
    from: "this.#reserve(bytesOfEntry({ kind: EntryKind.SEEN, name, value: null }), 0)",
    killedBy: ["handler/steps/call-matcher", "room to carry on"],
  },
  {
    bug: "copies of outcomes use up the room for steps",
    file: "src/handler/steps/call-matcher.ts",
    from: "this.#bytes < maxStepBytes / 4",
    to: "true",
    killedBy: ["handler/steps/call-matcher", "only copied"],
  },
  {
    bug: "a list's digest leaves out its tasks",
    file: list,
    from: "nameOf(task)}\\0",
    to: "0}\\0",
    killedBy: handler("with another task"),
  },
  {
    bug: "a retry reaches children that the handler has carried on from",
    file: calls,
    from: "seen === undefined && !this",
    to: "!this",
    killedBy: handler("has since completed"),
  },
  {
    bug: "a retry never reaches the children",
    file: calls,
    from: "!this.#isOver(stored.children)",
    to: "false",
    killedBy: handler("one retry repairs"),
  },
  {
    bug: "a child's failure is retried by its parent",
    file: calls,
    from: "withoutRetry(failure)",
    to: "failure",
    killedBy: handler("kills the parent at once"),
  },
  {
    bug: "a refused call is retried",
    file: calls,
    from: "refusalPattern.test(String(codeOf(error)))",
    to: "false",
    killedBy: handler("with an invalid option"),
  },
  {
    bug: "a call in a job's past isn't held",
    file: calls,
    from: 'waits.arrive("children", name, stored)',
    killedBy: handler("adds in a job's past"),
  },
  {
    bug: "a cursor moves past a failed step without saying so",
    file: "src/handler/steps/steps.ts",
    from: "this.#writer.takeHeld()",
    to: "[]",
    killedBy: ["handler/steps/older-steps", "carried on to a cursor"],
  },
  {
    bug: "a handler that throws has carried on",
    file: "src/handler/steps/ending.ts",
    from: "writer.discardSeen()",
    killedBy: handler("throws its own error"),
  },
  {
    bug: "a handler that snoozes hasn't carried on",
    file: "src/handler/steps/ending.ts",
    from: "if (!isSnooze(error) || gate.hold) writer",
    to: "writer",
    killedBy: handler("has carried on to"),
  },
  {
    bug: "a call has a step's name",
    file: "src/handler/steps/call-matcher.ts",
    after: "claimChildren(name: string",
    from: "this.#nextId(EntryKind.STEP, name) !== name",
    to: "false",
    killedBy: handler("with a step's name"),
  },
  {
    bug: "a call beside another doesn't point to invokeMany",
    file: gate,
    from: "children: besideChildrenError",
    to: "children: besideWaitError",
    killedBy: handler("beside another call"),
  },
  {
    bug: "a child's own task is ignored",
    file: list,
    from: "child.task === undefined",
    to: "true",
    killedBy: handler("with two tasks"),
  },
  {
    bug: "options for every child are ignored",
    file: list,
    from: "childNames.has(name)",
    to: "false",
    killedBy: handler("options for every child"),
  },
  {
    bug: "a child's payload skips the schema of a task that's given by name",
    file: tasks,
    from: "findTask(job.task as string)?.schema ?? ",
    to: "",
    killedBy: handler("given by its"),
  },
  {
    bug: "an async schema isn't awaited",
    file: tasks,
    from: "await withValidationTimeout(Promise.resolve(parsed))",
    to: "void Promise.resolve(parsed).catch(() => undefined)",
    killedBy: handler("given by its"),
  },
  {
    bug: "middleware swallows a module's postponed call",
    file: "src/handler/steps/step-errors.ts",
    from: " || isPostponed === true",
    to: "",
    killedBy: ["handler/steps/executors.integration", "room in the backlog"],
  },
  {
    bug: "a child's span has no link",
    file: "src/handles/engine-request.ts",
    from: "span?.traceparent",
    killedBy: ["engine/execution/tracing.integration", "attempt that invoked it"],
  },
  {
    bug: "a worker's token can invoke any task",
    file: routes,
    from: "invocableTasks(call.identity)",
    to: "undefined",
    killedBy: token("without a list"),
  },
  {
    bug: "a worker's token can name any task as onDead",
    file: privileges,
    from: "[child.task, child.onDead]",
    to: "[child.task]",
    killedBy: token("onDead has to be listed"),
  },
  {
    bug: "a token's list allows every task",
    file: privileges,
    from: "allowed?.includes(task) === false",
    to: "allowed?.length === 0",
    killedBy: token("refuses the whole call"),
  },
  {
    bug: "a repeated call retries a child whose task isn't in the token's list",
    file: "src/api/children/retry-children.ts",
    from: "if (records.length > 0) checkMayInvoke",
    to: "if (false) checkMayInvoke",
    killedBy: token("repeating its parent's call"),
  },
  {
    bug: "an edit's body chooses its restart",
    file: "src/contract/schemas/job-schemas.ts",
    from: "...jobChangeSchemas, tenantId",
    to: "...jobChangeSchemas, ...restartFields, tenantId",
    killedBy: ["client/step-views.integration", "a refused retry or edit"],
  },
];
