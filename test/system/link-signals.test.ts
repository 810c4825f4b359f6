import { getEventListeners } from "node:events";
import * as assert from "uvu/assert";
import { linkSignals } from "../../src/system/link-signals.ts";
import { suite } from "../support/suite.ts";

const test = suite("linkSignals");

test("links share a listener, and an abort reaches those still linked and releases their other sources", () => {
  const source = new AbortController();
  const other = new AbortController().signal;
  const links = Array.from({ length: 3 }, () => linkSignals([other, undefined, source.signal]));
  assert.is(getEventListeners(other, "abort").length, 1);
  links[0]?.unlink();
  source.abort("stop");
  assert.equal(
    links.map(({ signal }) => signal.reason),
    [undefined, "stop", "stop"],
  );
  assert.is(getEventListeners(other, "abort").length, 0);
});

test("starts out aborted if a source already is", () => {
  assert.is(linkSignals([new AbortController().signal, AbortSignal.abort("stop")]).signal.reason, "stop");
});

test.run();
