import { equal } from "uvu/assert";
import { decodeDefinition, encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { suite } from "../../support/suite.ts";

const test = suite("keepBackground");

const definitionWith = (keepBackground: boolean | undefined) =>
  parseScheduleOptions("start", { every: "1h", command: ["./start.sh"], keepBackground }, () => undefined).definition;

test("is stored with its command", () => {
  const definition = definitionWith(true);
  equal(decodeDefinition(encodeDefinition(definition)).target, definition.target);
});

test("a command without it is stored as it always was", () => {
  const encoded = encodeDefinition(definitionWith(false));
  equal(encoded, encodeDefinition(definitionWith(undefined)));
  equal(decodeDefinition(encoded, 7).target, definitionWith(undefined).target);
});

test.run();
