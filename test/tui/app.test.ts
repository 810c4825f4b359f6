import { Readable } from "node:stream";
import { match, ok } from "uvu/assert";
import { systemZones } from "../../src/system/zone-source.ts";
import { VirtualClock } from "../../src/testing.ts";
import { Tui } from "../../src/tui/app.ts";
import type { Input, Screen } from "../../src/tui/blessed-screen.ts";
import type { Row } from "../../src/tui/layout/row.ts";
import type { ViewName } from "../../src/tui/model/model.ts";
import type { Source } from "../../src/tui/source.ts";
import { suite } from "../support/suite.ts";

const test = suite("terminal UI main loop");

const emptySource: Source = {
  stats: () => Readable.from([]),
  events: () => Readable.from([]),
  query: () => Promise.reject(new Error("No data")),
  execute: () => Promise.resolve("done"),
  onClose: () => undefined,
  close: () => Promise.resolve(),
};

class FakeScreen implements Screen {
  readonly columns = 80;
  readonly rows = 24;
  text = "";
  isOpen = false;
  send: (input: Input) => void = () => undefined;

  enter(send: (input: Input) => void): void {
    this.send = send;
    this.isOpen = true;
  }

  show(rows: readonly Row[]): void {
    this.text = rows.map(({ spans }) => spans.map(([text]) => text).join("")).join("\n");
  }

  leave(): void {
    this.isOpen = false;
  }
}

function start(view: ViewName) {
  const clock = new VirtualClock();
  const screen = new FakeScreen();
  const tui = new Tui({ clock, screen, view, zone: systemZones().get("UTC"), connect: async () => emptySource });
  return { clock, screen, tui, stopped: tui.run(emptySource) };
}

for (const [prompt, view, key] of [
  ["filter", "timers", "/"],
  ["search prompt", "overview", "/"],
  ["palette", "overview", ":"],
] as const) {
  test(`the ${prompt} accepts the first line of pasted text`, async () => {
    const { clock, screen, tui, stopped } = start(view);
    screen.send({ kind: "key", key });
    screen.send({ kind: "paste", text: "dead mail\nsecond line" });
    await clock.advance("1s");
    match(screen.text, "dead mail▏");
    tui.stop();
    await stopped;
  });
}

test("pasted text doesn't trigger shortcuts", async () => {
  const { screen, tui, stopped } = start("overview");
  screen.send({ kind: "paste", text: "q" });
  ok(screen.isOpen);
  tui.stop();
  await stopped;
});

test.run();
