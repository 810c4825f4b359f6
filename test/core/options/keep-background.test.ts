import { equal, is, throws } from "uvu/assert";
import {
  decodeDefinition,
  encodeDefinition,
  formatRequiredBy,
} from "../../../src/core/model/items/definition-codec.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("keepBackground");

const definitionWith = (keepBackground: boolean | undefined) =>
  parseScheduleOptions("start", { every: "1h", command: ["./start.sh"], keepBackground }, () => undefined).definition;

test("is stored in format 8, and refused in format 7", () => {
  const definition = definitionWith(true);
  is(formatRequiredBy(definition), 8);
  equal(decodeDefinition(encodeDefinition(definition), 8).target, definition.target);
  throws(
    () => decodeDefinition(encodeDefinition(definition), 7),
    (error: unknown) => isKronError(error, "KRON_DATA_VERSION"),
  );
});

test("a command without it is stored as it always was", () => {
  const encoded = encodeDefinition(definitionWith(false));
  equal(encoded, encodeDefinition(definitionWith(undefined)));
  equal(decodeDefinition(encoded, 7).target, definitionWith(undefined).target);
});

test.run();
