import { PassThrough } from "node:stream";
import type { ReadStream, WriteStream } from "node:tty";
import { equal, is, match, not, ok } from "uvu/assert";
import { VirtualClock } from "../../src/testing.ts";
import type { ColorDepth, TerminalEnvironment } from "../../src/text/palette.ts";
import { BlessedScreen, type Input } from "../../src/tui/blessed-screen.ts";
import { type Row, row } from "../../src/tui/layout/row.ts";
import { readBuffered } from "../support/read-buffered.ts";
import { suite } from "../support/suite.ts";

const test = suite("blessed screen");

/** A screen on fake terminal streams. */
class FakeTerminal {
  readonly clock = new VirtualClock();
  readonly stdin = Object.assign(new PassThrough(), {
    isRaw: false,
    setRawMode(isRaw: boolean) {
      this.isRaw = isRaw;
      return this;
    },
  });
  readonly stdout = Object.assign(new PassThrough(), { isTTY: true, columns: 8, rows: 3 });
  readonly inputs: string[] = [];
  readonly screen: BlessedScreen;
  resizes = 0;

  constructor(depth: ColorDepth = "none", env: TerminalEnvironment = {}) {
    const streams = [this.stdin as unknown as ReadStream, this.stdout as unknown as WriteStream] as const;
    this.screen = new BlessedScreen(...streams, this.clock, env, depth);
    this.screen.enter(
      (input) => this.inputs.push(textOf(input)),
      () => {
        this.resizes += 1;
      },
    );
  }

  /** Returns the output since the previous call. */
  async written(): Promise<string> {
    // blessed flushes its output at the end of the event loop iteration.
    await new Promise((resolve) => setImmediate(resolve));
    return readBuffered(this.stdout);
  }

  /** Draws `rows` and returns the resulting output. */
  async shown(...rows: readonly Row[]): Promise<string> {
    await this.written();
    this.screen.show(rows);
    return this.written();
  }

  async keys(...chunks: readonly string[]): Promise<string[]> {
    for (const chunk of chunks) {
      this.stdin.write(chunk);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await this.clock.advance(100);
    return this.inputs.splice(0);
  }
}

function textOf(input: Input): string {
  if (input.kind === "key") return input.key;
  return input.kind === "click" ? `click ${input.column},${input.row}` : `paste ${input.text}`;
}

let fake: FakeTerminal;
test.beforeEach(() => {
  fake = new FakeTerminal();
});
test.afterEach(() => fake.screen.leave());

test("decodes keys to their names", async () => {
  equal(await fake.keys("aÄZ7\r\n\t\u007f\b\u0003\u001a 😀"), [
    ...["a", "Ä", "Z", "7", "enter", "enter", "tab", "backspace", "backspace", "ctrl-c", "ctrl-z", " ", "😀"],
  ]);
  equal(await fake.keys("\u001b[A\u001b[B\u001bOC\u001b[D\u001b[1;5A\u001bOP"), [
    ...["up", "down", "right", "left", "up", "f1"],
  ]);
  equal(await fake.keys("\u001b[5~\u001b[6~\u001b[1~\u001b[4~\u001b[H\u001b[F\u001b[Z\u001b[3~"), [
    ...["pageup", "pagedown", "home", "end", "home", "end", "shift-tab", "delete"],
  ]);
});

test("reassembles split escape sequences and treats a lone escape as a key", async () => {
  equal(await fake.keys("\u001b", "[", "A"), ["up"]);
  equal(await fake.keys("\u001b"), ["escape"]);
  equal(await fake.keys("\u001bq"), ["escape", "q"]);
  equal(await fake.keys("\u001b\u001b[A"), ["escape", "up"]);
  equal(await fake.keys("\u001b["), []);
});

test("ignores unknown escape sequences of any length", async () => {
  equal(await fake.keys("\u001b[999~a\u001b[?1;2c\u001b[27;5;9~\u001b[I"), ["a"]);
  equal(await fake.keys(`\u001b[${"1;".repeat(100)}`, "ma"), ["a"]);
  equal(await fake.keys("\u0000\u0085a"), ["a"]);
});

test("distinguishes clicks, wheel events and pastes, even in a single chunk", async () => {
  equal(await fake.keys("\u001b[<0;10;5M\u001b[<0;10;5m\u001b[<64;1;1M\u001b[<65;1;1Mx"), [
    ...["click 9,4", "wheelup", "wheeldown", "x"],
  ]);
  equal(await fake.keys("\u001b[200~q\u001b[A\u001b[20", "1~x"), ["paste q", "x"]);
});

test("writes only the cells that changed", async () => {
  match(await fake.shown(row("abcdefgh"), row("ABCDEFGH")), /abcdefgh.*ABCDEFGH/s);
  is(await fake.shown(row("abcdefgh"), row("ABCDEFGH")), "");
  const changed = await fake.shown(row("abcdefgh"), row("ABCDxFGH"));
  ok(changed.includes("x"));
  not.match(changed, /[A-H]F|bc/);
});

test("rewrites a whole line if it has wide characters", async () => {
  match(await fake.shown(row("日本 ab ")), /日本 ab /);
  match(await fake.shown(row("日本 ac ")), /日本 ac /);
  match(await fake.shown(row("e\u0301 😀 ab ")), /e\u0301 😀 ab /);
});

test("maps tones to colors at each color depth", async () => {
  const line = row(["bad", "bad"], ["dim", "dim"], "xy");
  for (const [depth, bad, dim] of [
    ["none", "1", "2"],
    ["8", "91", "2"],
    ["256", "38;5;210", "38;5;248"],
  ] as const) {
    const terminal = new FakeTerminal(depth, { KRON_THEME: "dark" });
    ok((await terminal.shown(line)).includes(`\u001b[${bad}mbad\u001b[m\u001b[${dim}mdim\u001b[mxy`), depth);
    terminal.screen.leave();
  }
  // The selection is visible even without color.
  ok((await fake.shown({ ...line, style: "selected" })).includes("\u001b[7mbaddimxy\u001b[m"));
});

test("stale rows from before a resize don't truncate later lines", async () => {
  const terminal = new FakeTerminal("256");
  await terminal.shown(row("12345678"));
  terminal.stdout.columns = 12;
  terminal.stdout.emit("resize");
  // The background color query times out, which redraws the last rows.
  await terminal.clock.advance(200);
  match(await terminal.shown(row("12345678wide")), "wide");
  terminal.screen.leave();
});

test("queries the terminal's background color and paints a dark one if there's no response", async () => {
  const line = row(["bad", "bad"], "xy   ");
  for (const [response, colors] of [
    [["\u001b]11;rgb:ffff/ff", "ff/ffff\u001b", "\\a"], "38;5;124"],
    [["\u001b]11;rgb:00/00/00\u0007a"], "38;5;210"],
    [["a"], "48;5;234;38;5;252;38;5;210"],
  ] as const) {
    const terminal = new FakeTerminal("256");
    ok((await terminal.written()).includes("\u001b]11;?\u0007"));
    ok((await terminal.shown(line)).includes("\u001b[1mbad"));
    equal(await terminal.keys(...response), ["a"]);
    await terminal.clock.advance(200);
    ok((await terminal.written()).includes(`\u001b[${colors}mbad`), colors);
    terminal.screen.leave();
  }
});

test("falls back to same-width ASCII without Unicode support", async () => {
  const plain = new FakeTerminal("none", { LANG: "C" });
  ok((await plain.shown(row("›▁█│●✗…ü"))).includes(">_#|ox~?"));
  plain.screen.leave();
});

test("redraws everything after a resize", async () => {
  await fake.shown(row("abcdefgh"));
  Object.assign(fake.stdout, { columns: 4, rows: 1 }).emit("resize");
  is(fake.resizes, 1);
  // Rows laid out for the old size can still arrive.
  match(await fake.shown(row("abcdefgh"), row("ABCDEFGH")), /abcd(?!e)/);
  equal([fake.screen.columns, fake.screen.rows], [4, 1]);
});

test("leave() restores the terminal, and enter() and leave() can be called again", async () => {
  const listeners = (): number[] =>
    ["exit", "uncaughtException", "SIGTERM", "SIGINT"].map((name) => process.listenerCount(name));
  const enterOutput = await fake.written();
  for (const mode of [1049, 1000, 1006, 2004]) ok(enterOutput.includes(`\u001b[?${mode}h`), String(mode));
  is(fake.stdin.isRaw, true);
  const during = listeners();
  fake.screen.leave();
  fake.screen.leave();
  const leaveOutput = await fake.written();
  for (const mode of [1049, 1000, 1006, 2004]) ok(leaveOutput.includes(`\u001b[?${mode}l`), String(mode));
  ok(leaveOutput.includes("\u001b[?7h"));
  is(fake.stdin.isRaw, false);
  is(fake.stdin.listenerCount("data") + fake.stdout.listenerCount("resize"), 0);
  fake.screen.enter(
    (input) => fake.inputs.push(textOf(input)),
    () => undefined,
  );
  equal(listeners(), during);
  equal(await fake.keys("a"), ["a"]);
});

test.run();
