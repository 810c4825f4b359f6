import { is, ok } from "uvu/assert";
import type { InputOf } from "../../src/contract/operations.ts";
import { callOperation } from "../../src/ipc/call-operation.ts";
import type { Caller } from "../../src/ipc/caller.ts";
import { type CallOptions, defaultCallTimeoutMs } from "../../src/ipc/client.ts";
import { suite } from "../support/suite.ts";

const test = suite("calling an operation");

async function deadlineOf(input: InputOf<"job.count">, options?: CallOptions): Promise<number> {
  let deadlineMs = 0;
  const call = async (_name: string, _input: unknown, sent: CallOptions) => {
    deadlineMs = sent.deadlineMs ?? defaultCallTimeoutMs;
  };
  await callOperation({ call } as unknown as Caller, "job.count", input, options);
  return deadlineMs;
}

test("a count with text gets longer than other calls, unless its caller sets a deadline", async () => {
  is(await deadlineOf({ task: "mail" }), defaultCallTimeoutMs);
  ok((await deadlineOf({ query: "ada" })) > defaultCallTimeoutMs);
  ok((await deadlineOf({ text: ["ada"] })) > defaultCallTimeoutMs);
  is(await deadlineOf({ query: "ada" }, { deadlineMs: 50 }), 50);
});

test.run();
