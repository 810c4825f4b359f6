import { equal, is, match, throws } from "uvu/assert";
import { withDerivedOptions } from "../../../src/core/options/derived-options.ts";
import { hasOnlyGeneratedIds, parseJob, parseJobs, parseTaskOptions } from "../../../src/core/options/job-options.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("job options");
const random = { bytes: (count: number) => Uint8Array.from({ length: count }, (_, index) => index * 21) };

function assertInvalidOption(parse: () => unknown, message: RegExp, hint = /./): void {
  throws(parse, (error: unknown) => {
    match((error as Error).message, message);
    return isKronError(error, "KRON_OPTION_INVALID") && hint.test(error.hint ?? "-");
  });
}

test("parses a single job or an array of jobs", () => {
  const job = parseJob(" mail ", 5, { id: "a", timeout: "5s" }, random);
  equal(job, { id: "a", options: { task: "mail", payload: 5, timeout: "5s" } });
  equal(parseJobs([{ task: "mail", payload: 5, id: "a", timeout: "5s" }], random), [job]);
});

test("generates a missing ID, prefixed with the task name if that's at most 40 characters", () => {
  const idOf = (task: string) => parseJob(task, undefined, {}, random).id;
  is(idOf("mail"), "mail:AVq_Up-To9SnGPRy");
  equal(parseJob("mail", 5, undefined, random), { id: "mail:AVq_Up-To9SnGPRy", options: { task: "mail", payload: 5 } });
  match(String(idOf("x".repeat(40))), /^x{40}:/);
  match(String(idOf("x".repeat(41))), /^job:/);
});

test("hasOnlyGeneratedIds() is true only if no job has a caller-supplied ID", () => {
  const [withId, withoutId] = [{ task: "mail", id: "a" }, { task: "mail" }];
  equal(
    [
      hasOnlyGeneratedIds({ task: "mail", options: undefined }),
      hasOnlyGeneratedIds({ task: "mail", options: {} }),
      hasOnlyGeneratedIds({ jobs: [withoutId, withoutId] }),
    ],
    [true, true, true],
  );
  equal(
    [hasOnlyGeneratedIds({ task: "mail", options: { id: "a" } }), hasOnlyGeneratedIds({ jobs: [withoutId, withId] })],
    [false, false],
  );
});

test("rejects unsupported options and malformed jobs instead of ignoring them", () => {
  assertInvalidOption(
    () => parseJob("mail", 1, { every: "2d" }, random),
    /doesn't support the every option/,
    /schedule\(/,
  );
  assertInvalidOption(() => parseJob("mail", undefined, { payload: 1 }, random), /Unknown option: "payload"/);
  assertInvalidOption(
    () => parseJob("mail", 1, { jobId: "a" }, random),
    /Unknown option: "jobId"/,
    /Did you mean id\?/,
  );
  assertInvalidOption(
    () => parseJob("mail", 1, { idempotencyKey: "a" }, random),
    /Unknown option: "idempotencyKey"/,
    /Did you mean id\?/,
  );
  assertInvalidOption(() => parseJob("mail", 1, 5, random), /job options to be a plain object, got 5/);
  assertInvalidOption(() => parseJob(5, 1, {}, random), /the task name/);
  assertInvalidOption(() => parseJobs([{ task: "mail", runAt: 5 }], random), /doesn't support the runAt option/);
  assertInvalidOption(() => parseJobs([5], random), /a job to be a plain object, got 5/);
  assertInvalidOption(() => parseJobs("mail", random), /an array of jobs, got "mail"/);
  assertInvalidOption(() => parseJobs(Array(10_001), random), /at most 10000 jobs in one call, got 10001/);
  assertInvalidOption(() => parseTaskOptions({ history: { count: 2 } }), /history\.count/);
  assertInvalidOption(() => parseTaskOptions({ id: "a" }), /Unknown option: "id"/);
});

test("parses a task's schema, including for workers", () => {
  const schema = { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } };
  for (const isWorker of [false, true]) is(parseTaskOptions({ schema }, isWorker).schema, schema);
});

test("reports what a group function threw, even if it isn't an Error", () => {
  const group = () => {
    // biome-ignore lint/style/useThrowOnlyError: user code can throw anything
    throw "no customer";
  };
  throws(
    () => withDerivedOptions({ task: "mail" }, { schema: undefined, group }),
    (error: unknown) => isKronError(error, "KRON_PAYLOAD_INVALID") && error.message.includes("no customer"),
  );
});

test.run();
