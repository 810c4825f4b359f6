import { equal, is } from "uvu/assert";
import { parseErrorBody } from "../../src/client/http-errors.ts";
import { errorBody, parseErrorFrame } from "../../src/ipc/protocol.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("wire codes");

const renamed = [
  { code: "KRON_BACKLOG_FULL", oldCode: "KRON_QUEUE_FULL", status: 429 },
  { code: "KRON_TOO_MANY_WRITES", oldCode: "KRON_BACKLOG_FULL", status: 503 },
  { code: "KRON_REQUEST_TIMEOUT", oldCode: "KRON_DEADLINE", status: 503 },
] as const;

for (const { code, oldCode, status } of renamed) {
  test(`${code} travels between processes under the name that rc.1 knows`, () => {
    const body = errorBody(new KronError(code, "No"));
    equal([body[0], parseErrorFrame(body).code], [oldCode, code]);
  });

  test(`a client reads ${code} from a server of either version`, () => {
    for (const sent of [code, oldCode])
      is(parseErrorBody({ status, body: Buffer.from(JSON.stringify({ code: sent })) }).code, code);
  });
}

test("KRON_LIMIT_REACHED reaches rc.1 as the code that it used to be", () => {
  const body = errorBody(new KronError("KRON_LIMIT_REACHED", "No"));
  const { code, details } = parseErrorFrame(body);
  equal([body[0], code, details], ["KRON_QUEUE_FULL", "KRON_LIMIT_REACHED", undefined]);
});

test.run();
