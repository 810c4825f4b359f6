/**
 * The terminal backend, built on blessed. Reads keyboard and mouse input, writes only the cells that changed, and restores the terminal on
 * exit, even after an error.
 *
 * blessed dates from 2015 and needs three workarounds: we bypass the system's terminfo files, whose format has since changed; we feed it
 * one key at a time (`TypedPieces`); and we rewrite its color codes on output (`Looks`).
 */

import { EventEmitter } from "node:events";
import type { ReadStream, WriteStream } from "node:tty";
import blessed, { type Cell, type Key, type Line, type MouseEvent, type Screen as Window } from "blessed";
import type { CancelWait, Clock } from "../ports.ts";
import { displayWidth } from "../text/format.ts";
import {
  answeredBackground,
  type Background,
  backgroundOf,
  type ColourDepth,
  cellCode,
  hasUnicode,
  type TerminalEnvironment,
} from "../text/palette.ts";
import type { Row } from "./layout/row.ts";

/** A key press, click, or paste. Columns and rows are zero-based. */
export type Input =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "click"; readonly column: number; readonly row: number }
  | { readonly kind: "paste"; readonly text: string };

/** A terminal that the app can switch to full-screen mode and back. */
export interface Screen {
  readonly columns: number;
  readonly rows: number;
  /** Enters full-screen mode and starts reporting input and resizes. */
  enter(input: (input: Input) => void, resized: () => void): void;
  show(rows: readonly Row[]): void;
  /** Restores the terminal. Safe to call more than once. */
  leave(): void;
}

const columnsDefault = 80;
const rowsDefault = 24;
/** A path that doesn't exist, which makes blessed fall back to its bundled xterm terminfo. That works for all modern terminals. */
const terminal = "/xterm-256color";
/** "Default color" in a blessed attribute, which has nine bits each for foreground and background. */
const noColour = 0x1ff;
const noColours = (noColour << 9) | noColour;
/** The lowest color that blessed emits as a 256-color index. */
const firstColour = 16;
const ESC = "\u001b";
const BEL = "\u0007";
const colourCodes = new RegExp(`${ESC}\\[38;5;(\\d+)m`, "g");

/** How long to render without color while waiting for the terminal to report its background. */
const backgroundMsMax = 200;

const plainLetters: ReadonlyMap<string, string> = new Map(
  ["▁_", "▂.", "▃,", "▄-", "▅=", "▆+", "▇*", "█#", "░.", "─-", "│|", "┌+", "┐+", "└+", "┘+", "●o", "✗x", "◌.", "○-"]
    .concat(["·.", "›>", "…~", "▏_", "↵^", "←<", "→>", "↑^", "↓v", "▲^", "▼v"])
    .map((pair) => [pair[0] ?? "", pair[1] ?? ""]),
);

/** A `Screen` backed by `stdin` and `stdout`. */
export class BlessedScreen implements Screen {
  readonly #stdin: ReadStream;
  readonly #stdout: WriteStream;
  readonly #clock: Clock;
  readonly #depth: ColourDepth;
  readonly #isUnicode: boolean;
  readonly #looks = new Looks();
  /** Undefined until the terminal responds or the query times out. */
  #background: Background | undefined;
  #cancelAsking: CancelWait | undefined;
  #rows: readonly Row[] = [];
  #window: Window | undefined;

  constructor(stdin: ReadStream, stdout: WriteStream, clock: Clock, env: TerminalEnvironment, depth: ColourDepth) {
    this.#stdin = stdin;
    this.#stdout = stdout;
    this.#clock = clock;
    this.#depth = depth;
    this.#isUnicode = hasUnicode(env);
    const background = backgroundOf(env);
    if (background !== "unknown" || depth === "none") this.#background = background;
  }

  get columns(): number {
    return this.#stdout.columns || columnsDefault;
  }

  get rows(): number {
    return this.#stdout.rows || rowsDefault;
  }

  enter(input: (input: Input) => void, resized: () => void): void {
    if (this.#window !== undefined) return;
    const typed = new TypedPieces(this.#stdin, this.#clock, input, (answer) =>
      this.#useBackground(answeredBackground(answer)),
    );
    const output = new Output(this.#stdout, this, this.#looks);
    const program = blessed.program({ input: typed, output, terminal, forceUnicode: true, buffer: true });
    // We don't need the alternate character set for line drawing.
    program.tput.brokenACS = true;
    const window = blessed.screen({ program });
    // Disable line wrapping, since characters may be wider than we think. Enable bracketed paste, clicks, and the wheel, but not mouse
    // motion.
    program.resetMode("?7");
    program.setMode("?2004");
    program.setMouse({ vt200Mouse: true, sgrMouse: true }, true);
    program.on("keypress", (letter: string | undefined, key: Key) => {
      const name = keyOf(letter, key);
      if (name !== "") input({ kind: "key", key: name });
    });
    program.on("mouse", ({ action, button, x, y }: MouseEvent) => {
      if (action.startsWith("wheel")) input({ kind: "key", key: action });
      else if (action === "mousedown" && button === "left") input({ kind: "click", column: x, row: y });
    });
    program.on("resize", resized);
    const resize = (): boolean => output.emit("resize");
    this.#stdout.on("resize", resize);
    window.once("destroy", () => {
      this.#window = undefined;
      this.#cancelAsking?.();
      this.#stdout.off("resize", resize);
      program.disableMouse();
      program.resetMode("?2004");
      program.setMode("?7");
    });
    this.#window = window;
    if (this.#background !== undefined) return;
    // OSC 11 queries the background color.
    this.#stdout.write(`${ESC}]11;?${BEL}`);
    this.#cancelAsking = this.#clock.wakeAfter(backgroundMsMax, () => this.#useBackground("unknown"));
  }

  show(rows: readonly Row[]): void {
    const window = this.#window;
    if (window === undefined) return;
    this.#rows = rows;
    for (const [at, row] of rows.entries()) {
      const [line, shown] = [window.lines[at], window.olines[at]];
      if (line !== undefined && shown !== undefined) this.#fill(line, shown, row);
    }
    window.draw(0, window.lines.length - 1);
  }

  leave(): void {
    this.#window?.destroy();
  }

  #useBackground(background: Background): void {
    this.#cancelAsking?.();
    this.#background = background;
    this.show(this.#rows);
  }

  /** Copies a row into blessed's line buffer. `shown` holds the cells currently on the terminal. */
  #fill(line: Line, shown: readonly Cell[], row: Row): void {
    const cells = this.#cellsOf(row);
    if (line.every(([look, letter], at) => look === cells[at]?.[0] && letter === cells[at]?.[1])) return;
    // The row may predate a resize, and the line must keep its length.
    const fitting = cells.slice(0, line.length);
    line.splice(0, fitting.length, ...fitting);
    line.dirty = true;
    // blessed assumes one column per character. When that's not true, force a redraw of the whole line.
    if (cells.some(([, letter]) => letter.length !== 1)) for (const cell of shown) cell[1] = "\0";
  }

  #cellsOf({ spans, look }: Row): Cell[] {
    const depth = this.#background === undefined ? "none" : this.#depth;
    const cells: Cell[] = [];
    for (const [text, tone] of spans) {
      const colour = this.#looks.numberOf(cellCode(tone, depth, this.#background ?? "unknown", look));
      for (const letter of this.#isUnicode ? text : asciiOf(text)) {
        const width = displayWidth(letter);
        const before = cells.at(-1);
        if (width > 0) cells.push([colour, letter]);
        else if (before !== undefined) before[1] += letter;
        // A wide character occupies a second, empty cell.
        if (width > 1) cells.push([colour, ""]);
      }
    }
    return cells;
  }
}

/** Maps our escape codes to placeholder colors and back, because blessed supports neither true color nor dim text. */
class Looks {
  readonly #codes: string[] = [];

  /** Returns the blessed attribute that stands in for these escape codes. */
  numberOf(codes: string): number {
    const known = this.#codes.indexOf(codes);
    const at = known < 0 ? this.#codes.push(codes) - 1 : known;
    return codes === "" ? noColours : (noColours & ~(noColour << 9)) | ((firstColour + at) << 9);
  }

  /** Replaces the placeholder colors in blessed's output with the real escape codes. */
  putInto(text: string): string {
    return text.replace(colourCodes, (_, colour) => `${ESC}[${this.#codes[Number(colour) - firstColour]}m`);
  }
}

/** The output stream we give to blessed. */
class Output extends EventEmitter {
  readonly isTTY = true;
  readonly writable = true;
  readonly #stdout: WriteStream;
  readonly #size: Pick<Screen, "columns" | "rows">;
  readonly #looks: Looks;

  constructor(stdout: WriteStream, size: Pick<Screen, "columns" | "rows">, looks: Looks) {
    super();
    this.#stdout = stdout;
    this.#size = size;
    this.#looks = looks;
  }

  get columns(): number {
    return this.#size.columns;
  }

  get rows(): number {
    return this.#size.rows;
  }

  /** Wraps each write in synchronized output (mode 2026) to avoid flicker. Terminals that don't support it ignore the codes. */
  write(text: string): boolean {
    return this.#stdout.write(`${ESC}[?2026h${this.#looks.putInto(text)}${ESC}[?2026l`);
  }
}

function asciiOf(text: string): string {
  return text.replace(/[^ -~]/gu, (letter) => plainLetters.get(letter) ?? "?");
}

/** Returns our name for a key, or an empty string if it should be ignored. */
function keyOf(letter: string | undefined, { name, ctrl, shift }: Key): string {
  if (letter !== undefined && letter >= " " && (letter < "\u007f" || letter > "\u009f")) return letter;
  if (letter !== undefined && ctrl === true) return `ctrl-${name}`;
  if (name === "tab" && shift === true) return "shift-tab";
  // blessed reports Enter twice, the second time as "return".
  return name === "linefeed" ? "enter" : name === "return" ? "" : (name ?? "");
}

/** ESC counts as the Escape key if nothing follows within this time. */
const escapeMs = 60;
const pasteLengthMax = 10_000;
/** Matches an OSC 11 response, without its terminator. */
const answer = `\\][^${BEL}${ESC}]{0,64}`;
/** Matches an incomplete escape sequence at the end of the input. */
const beginning = new RegExp(`${ESC}(?:\\[[<?]?[\\d;]*|O|${answer}${ESC}?)?$`);
const pieces = new RegExp(`${ESC}(?:\\[[<?]?[\\d;]*[@-~]|O[@-~]|${answer}(?:${BEL}|${ESC}\\\\))?|[^${ESC}]`, "gu");
const known = new RegExp(
  `^(?:[^${ESC}\\0]|${ESC}(?:\\[\\d*(?:;\\d+)?[A-Za-z~^$]|\\[<\\d+;\\d+;\\d+[Mm]|O[A-Za-z])?)$`,
  "u",
);

/**
 * Splits stdin into one `data` event per key or click. blessed handles only one click per chunk, and mistakes unknown or split sequences
 * for letters. Pastes and emoji, which it doesn't support, bypass it and go straight to `input`. See ECMA-48 and the xterm control
 * sequences (SGR mouse mode 1006, bracketed paste 2004).
 */
class TypedPieces extends EventEmitter {
  readonly #stdin: ReadStream;
  readonly #clock: Clock;
  readonly #input: (input: Input) => void;
  readonly #answered: (answer: string) => void;
  readonly #push = (text: string): void => this.#take(text);
  /** Buffered input that may be the start of an escape sequence. */
  #begun = "";
  #paste: string | undefined;
  #cancelWait: CancelWait | undefined;

  constructor(stdin: ReadStream, clock: Clock, input: (input: Input) => void, answered: (answer: string) => void) {
    super();
    this.#stdin = stdin;
    this.#clock = clock;
    this.#input = input;
    this.#answered = answered;
  }

  get isRaw(): boolean {
    return this.#stdin.isRaw;
  }

  setRawMode(isRaw: boolean): void {
    try {
      this.#stdin.setRawMode(isRaw);
    } catch {
      // The terminal is gone.
    }
  }

  resume(): void {
    this.#stdin.setEncoding("utf8").on("data", this.#push).resume();
  }

  pause(): void {
    this.#cancelWait?.();
    this.#stdin.off("data", this.#push).pause();
  }

  #take(text: string): void {
    this.#cancelWait?.();
    const all = this.#begun + text;
    this.#begun = beginning.exec(all)?.[0] ?? "";
    for (const [piece] of all.slice(0, all.length - this.#begun.length).matchAll(pieces)) this.#emit(piece);
    if (this.#begun !== "") this.#cancelWait = this.#clock.wakeAfter(escapeMs, () => this.#end());
  }

  /** Called when a partial sequence times out. */
  #end(): void {
    const isEscape = this.#begun === ESC;
    this.#begun = "";
    if (isEscape) this.#emit(ESC);
  }

  #emit(piece: string): void {
    if (piece === `${ESC}[200~`) {
      this.#paste = "";
    } else if (piece.startsWith(`${ESC}]11;`)) {
      this.#answered(piece);
    } else if (this.#paste === undefined) {
      if (piece.length === 2 && piece[0] !== ESC) this.#input({ kind: "key", key: piece });
      else if (known.test(piece)) this.emit("data", piece);
    } else if (piece === `${ESC}[201~`) {
      this.#input({ kind: "paste", text: this.#paste });
      this.#paste = undefined;
    } else if (this.#paste.length < pasteLengthMax && piece[0] !== ESC) {
      this.#paste += piece;
    }
  }
}
