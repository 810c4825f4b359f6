import { equal, throws } from "uvu/assert";
import { CommandError } from "../../bin/exit-codes.ts";
import { parsePayloadOption } from "../../bin/flags/payload-json.ts";
import { suite } from "../support/suite.ts";

const test = suite("a payload argument");

test("is refused if it wasn't UTF-8, and can still have an escaped U+FFFD", () => {
  const asNodeDecodesIt = Buffer.from('{"name":"José"}', "latin1").toString("utf8");
  throws(
    () => parsePayloadOption(asNodeDecodesIt),
    (error: unknown) => error instanceof CommandError,
  );
  equal(parsePayloadOption(String.raw`["José","\ufffd"]`), ["José", "\ufffd"]);
});

test.run();
