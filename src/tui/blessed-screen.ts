/**
 * The terminal of this process, through the package blessed. It reads keys and the mouse, writes changed cells, and restores the terminal,
 * also after an error.
 *
 * blessed is from 2015, so it needs some help. It does not read the terminal descriptions of the system, whose format has changed. It gets
 * keys one at a time (`TypedPieces`). Its colours are replaced by ours in the output.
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

/** One action of the user. Columns and rows count from 0. */
export type Input =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "click"; readonly column: number; readonly row: number }
  | { readonly kind: "paste"; readonly text: string };

/** A terminal that the app can take over and restore. */
export interface Screen {
  readonly columns: number;
  readonly rows: number;
  /** Takes over the terminal. Keys and clicks go to `input`. */
  enter(input: (input: Input) => void, resized: () => void): void;
  show(rows: readonly Row[]): void;
  /** Restores the terminal. Has no effect after the first call. */
  leave(): void;
}

const columnsDefault = 80;
const rowsDefault = 24;
/** This file does not exist, so blessed uses its own description of xterm, which suits all current terminals. */
const terminal = "/xterm-256color";
/** The value for "no colour" in a look of blessed, which has nine bits each for foreground and background. */
const noColour = 0x1ff;
const noColours = (noColour << 9) | noColour;
/** The first colour that blessed writes as a number. */
const firstColour = 16;
const ESC = "\u001b";
const BEL = "\u0007";
const colourCodes = new RegExp(`${ESC}\\[38;5;(\\d+)m`, "g");

/** How long the view stays without colours for a terminal that does not name its background. */
const backgroundMsMax = 200;

const plainLetters: ReadonlyMap<string, string> = new Map(
  ["▁_", "▂.", "▃,", "▄-", "▅=", "▆+", "▇*", "█#", "░.", "─-", "│|", "┌+", "┐+", "└+", "┘+", "●o", "✗x", "◌.", "○-"]
    .concat(["·.", "›>", "…~", "▏_", "↵^", "←<", "→>", "↑^", "↓v", "▲^", "▼v"])
    .map((pair) => [pair[0] ?? "", pair[1] ?? ""]),
);

/** The terminal behind `stdin` and `stdout`. */
export class BlessedScreen implements Screen {
  readonly #stdin: ReadStream;
  readonly #stdout: WriteStream;
  readonly #clock: Clock;
  readonly #depth: ColourDepth;
  readonly #isUnicode: boolean;
  readonly #looks = new Looks();
  /** Undefined until the terminal has answered. */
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
    // The second character set of terminals, for lines, is not needed.
    program.tput.brokenACS = true;
    const window = blessed.screen({ program });
    // No line wrapping, as characters may be wider than we know; bracketed paste; clicks and the wheel, but no mouse movements.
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
    // OSC 11 asks for the colour of the background.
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

  /** Writes a row into the cells of a line. `shown` are the cells that the terminal shows. */
  #fill(line: Line, shown: readonly Cell[], row: Row): void {
    const cells = this.#cellsOf(row);
    if (line.every(([look, letter], at) => look === cells[at]?.[0] && letter === cells[at]?.[1])) return;
    // The row may be from before a resize. The line must keep its length.
    const fitting = cells.slice(0, line.length);
    line.splice(0, fitting.length, ...fitting);
    line.dirty = true;
    // blessed counts one column for each character. If that is wrong, the whole line is written again.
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
        // The second column of a wide character.
        if (width > 1) cells.push([colour, ""]);
      }
    }
    return cells;
  }
}

/** Escape codes for our tones, as blessed has neither all colours nor faint text. */
class Looks {
  readonly #codes: string[] = [];

  /** The look of blessed that represents these escape codes. */
  numberOf(codes: string): number {
    const known = this.#codes.indexOf(codes);
    const at = known < 0 ? this.#codes.push(codes) - 1 : known;
    return codes === "" ? noColours : (noColours & ~(noColour << 9)) | ((firstColour + at) << 9);
  }

  /** `text`, with the codes in place of the looks that represent them. */
  putInto(text: string): string {
    return text.replace(colourCodes, (_, colour) => `${ESC}[${this.#codes[Number(colour) - firstColour]}m`);
  }
}

/** The stream that blessed writes to. */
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

  /** Terminals with synchronized output (mode 2026) show everything at once; others ignore these codes. */
  write(text: string): boolean {
    return this.#stdout.write(`${ESC}[?2026h${this.#looks.putInto(text)}${ESC}[?2026l`);
  }
}

function asciiOf(text: string): string {
  return text.replace(/[^ -~]/gu, (letter) => plainLetters.get(letter) ?? "?");
}

/** The app's name for a key; empty for an unknown one. */
function keyOf(letter: string | undefined, { name, ctrl, shift }: Key): string {
  if (letter !== undefined && letter >= " " && (letter < "\u007f" || letter > "\u009f")) return letter;
  if (letter !== undefined && ctrl === true) return `ctrl-${name}`;
  if (name === "tab" && shift === true) return "shift-tab";
  // Enter comes twice, also as "return".
  return name === "linefeed" ? "enter" : name === "return" ? "" : (name ?? "");
}

/** Escape counts as a key if nothing follows it in this time. */
const escapeMs = 60;
const pasteLengthMax = 10_000;
/** The answer to OSC 11, without its end. */
const answer = `\\][^${BEL}${ESC}]{0,64}`;
/** An incomplete sequence. */
const beginning = new RegExp(`${ESC}(?:\\[[<?]?[\\d;]*|O|${answer}${ESC}?)?$`);
const pieces = new RegExp(`${ESC}(?:\\[[<?]?[\\d;]*[@-~]|O[@-~]|${answer}(?:${BEL}|${ESC}\\\\))?|[^${ESC}]`, "gu");
const known = new RegExp(
  `^(?:[^${ESC}\\0]|${ESC}(?:\\[\\d*(?:;\\d+)?[A-Za-z~^$]|\\[<\\d+;\\d+;\\d+[Mm]|O[A-Za-z])?)$`,
  "u",
);

/**
 * A stream of keys and clicks, one in each `data` event. Of several clicks that arrive together, blessed reads only one, and it takes
 * unknown or split sequences for letters. Pastes and emoji, which it does not know, go to `input`. References: ECMA-48, and the control
 * sequences of xterm (SGR mouse mode 1006, bracketed paste 2004).
 */
class TypedPieces extends EventEmitter {
  readonly #stdin: ReadStream;
  readonly #clock: Clock;
  readonly #input: (input: Input) => void;
  readonly #answered: (answer: string) => void;
  readonly #push = (text: string): void => this.#take(text);
  /** The possible beginning of a sequence. */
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
      // The terminal no longer exists.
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

  /** The sequence is not continued. */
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
