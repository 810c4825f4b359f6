import assert from "node:assert/strict";
import { decodeDefinition, encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { codeOf } from "../../../src/primitives/errors.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a reference in a URL, beside a process that only reads format 7");
const reference = ["$", "{env:HOOK}"].join("");

for (const url of [reference, `http://127.0.0.1/${reference}`, `http://127.0.0.1/$${reference}`]) {
  test(`${url} is refused until that process has left`, async () => {
    const rig = new EngineRig();
    let readerFormat = 7;
    rig.engine.readerFormats.push(() => [readerFormat]);
    await rig.clock.advance(0);
    const schedule = (http: string | { url: string; headers: Record<string, string> }) =>
      rig.settle(rig.commands.schedules.schedule(rig.registrationOf("a", { every: "1h", http })).catch(codeOf));

    const headers = { authorization: reference };
    assert.deepEqual(await schedule({ url: "http://127.0.0.1/", headers }), { id: "a", action: "created" });
    assert.equal(await schedule(url), "KRON_DATA_VERSION");
    assert.equal(rig.engine.state.format, 7);

    readerFormat = 8;
    assert.deepEqual(await schedule(url), { id: "a", action: "updated" });
    assert.equal(rig.engine.state.format, 8);
  });
}

test("one that format 7 stored as plain text still opens", () => {
  const { definition } = new EngineRig().registrationOf("a", { every: "1h", http: `http://127.0.0.1/${reference}` });
  assert.deepEqual(decodeDefinition(encodeDefinition(definition), 7).target, definition.target);
});

test.run();
