/**
 * Types for the parts of blessed that we use, since the package ships none. See https://github.com/chjj/blessed#readme.
 */
declare module "blessed" {
  import type { EventEmitter } from "node:events";

  namespace blessed {
    /** A key press. Digits, punctuation, and non-ASCII characters have no `name`. */
    interface Key {
      readonly name?: string;
      readonly ctrl?: boolean;
      readonly shift?: boolean;
    }

    /** A mouse event. Coordinates are zero-based. */
    interface MouseEvent {
      readonly action: string;
      readonly button?: string;
      readonly x: number;
      readonly y: number;
    }

    /** Low-level terminal control: modes, keyboard, and mouse. */
    interface Program extends EventEmitter {
      readonly tput: { brokenACS: boolean };
      setMouse(modes: Readonly<Record<string, boolean>>, isOn: boolean): void;
      disableMouse(): void;
      setMode(mode: string): void;
      resetMode(mode: string): void;
    }

    /** A cell's packed attributes and its character. */
    type Cell = [attribute: number, char: string];

    /** Set `dirty` to have the line redrawn. */
    type Line = Cell[] & { dirty: boolean };

    /** The cell buffers. `lines` is the next frame, and `olines` is what's on the terminal now. */
    interface Screen extends EventEmitter {
      readonly lines: Line[];
      readonly olines: Cell[][];
      draw(fromRow: number, toRow: number): void;
      destroy(): void;
    }
  }

  const blessed: {
    program(options: object): blessed.Program;
    screen(options: { readonly program: blessed.Program }): blessed.Screen;
  };
  export = blessed;
}
