import { is, ok } from "uvu/assert";
import {
  backgroundOf,
  cellCode,
  colorDepth,
  hasUnicode,
  parseBackgroundResponse,
  terminalDepth,
  toAsciiSymbols,
  toneCode,
  toneOf,
} from "../../src/text/palette.ts";
import { suite } from "../support/suite.ts";
import { xtermColor } from "../tui/xterm-color.ts";

const test = suite("terminal palette");

test("detects the terminal's color depth", () => {
  is(terminalDepth({ TERM: "xterm-256color", COLORTERM: "truecolor" }), "true");
  is(terminalDepth({ TERM: "screen-256color" }), "256");
  is(terminalDepth({ TERM: "xterm" }), "8");
  is(terminalDepth({ TERM: "vt100" }), "none");
  is(terminalDepth({ TERM: "vt220" }), "none");
  is(terminalDepth({ TERM: "dumb", COLORTERM: "truecolor" }), "none");
  is(terminalDepth({}), "8");
  is(terminalDepth({ OS: "Windows_NT" }), "256");
});

test("uses color only on a terminal, subject to NO_COLOR and FORCE_COLOR", () => {
  const depth = (env: Record<string, string>, isTerminal = true) => colorDepth(env, isTerminal, undefined);
  is(depth({ TERM: "xterm" }), "8");
  is(depth({ TERM: "xterm" }, false), "none");
  is(depth({ TERM: "xterm", NO_COLOR: "1" }), "none");
  is(depth({ TERM: "xterm", NO_COLOR: "" }), "8");
  is(depth({ TERM: "xterm", NO_COLOR: "1", FORCE_COLOR: "1" }), "none");
  is(depth({ TERM: "xterm-256color", FORCE_COLOR: "" }, false), "256");
  is(depth({ TERM: "dumb", FORCE_COLOR: "true" }, false), "8");
  is(depth({ TERM: "xterm-256color", FORCE_COLOR: "1" }, false), "8");
  is(depth({ FORCE_COLOR: "2" }, false), "256");
  is(depth({ FORCE_COLOR: "3" }, false), "true");
  is(depth({ TERM: "xterm", FORCE_COLOR: "0" }), "none");
  is(depth({ TERM: "xterm", FORCE_COLOR: "false" }), "none");
});

test("a color flag overrides the environment", () => {
  is(colorDepth({ TERM: "xterm", FORCE_COLOR: "3" }, true, false), "none");
  is(colorDepth({ TERM: "xterm", NO_COLOR: "1" }, false, true), "8");
  is(colorDepth({ TERM: "xterm-256color", FORCE_COLOR: "0" }, false, true), "256");
  is(colorDepth({ TERM: "xterm", FORCE_COLOR: "3" }, false, true), "true");
  is(colorDepth({ TERM: "dumb" }, false, true), "8");
});

test("maps status words to tones, and tones to SGR codes", () => {
  is(toneCode("bad", "8", "light"), "31");
  is(toneCode("bad", "256", "dark"), "38;5;210");
  is(toneCode("plain", "true", "unknown"), "");
  is(toneCode("bad", "none", "unknown"), "1");
  is(toneOf("DEAD"), "bad");
  is(toneOf("running"), "good");
  is(toneOf("scheduled"), "plain");
});

test("every tone has a contrast ratio of at least 4.5 on every background, including highlighted rows", () => {
  const tones = ["plain", "dim", "strong", "title", "good", "warn", "bad", "info", "accent"] as const;
  // Foreground and background colors of common terminal themes. Only xterm's are checked against its 16-color palette.
  const dark = [
    [0xe5e5e5, 0x000000],
    [0xcccccc, 0x1e1e1e],
    [0xd8dee9, 0x2e3440],
  ] as const;
  const light = [
    [0x000000, 0xffffff],
    [0x333333, 0xfdf6e3],
  ] as const;
  const terminals = { dark, light, unknown: [...dark, ...light] };
  for (const background of ["dark", "light", "unknown"] as const) {
    for (const depth of ["none", "8", "256", "true"] as const) {
      for (const [text, backgroundColor] of terminals[background]) {
        if (depth === "8" && text !== 0 && backgroundColor !== 0) continue;
        const codes = tones.flatMap((tone) => [
          toneCode(tone, depth, background),
          ...([undefined, "bar", "selected"] as const).map((highlight) => cellCode(tone, depth, background, highlight)),
        ]);
        for (const code of codes) {
          const contrast = contrastOf(code, text, backgroundColor);
          ok(contrast >= 4.5, `${code} on ${backgroundColor.toString(16)} has ${contrast}`);
        }
      }
    }
  }
});

test("detects the background from the environment or the terminal's response", () => {
  is(backgroundOf({}), "unknown");
  is(backgroundOf({ COLORFGBG: "0;15" }), "light");
  is(backgroundOf({ COLORFGBG: "15;default;0" }), "dark");
  is(backgroundOf({ COLORFGBG: "15;10" }), "unknown");
  is(backgroundOf({ COLORFGBG: "0;15", KRON_THEME: "dark" }), "dark");
  is(backgroundOf({ TERM: "linux" }), "dark");
  is(parseBackgroundResponse("rgb:fdfd/f6f6/e3e3"), "light");
  is(parseBackgroundResponse("rgb:2e/34/40"), "dark");
  is(parseBackgroundResponse("rgb:8000/8000/8000"), "unknown");
  is(parseBackgroundResponse("?"), "unknown");
});

test("the ASCII fallback preserves the width of truncated text", () => {
  is(toAsciiSymbols("… and repo…  1 → 2, … ü"), "... and repo~  1 -> 2, ... ü");
});

test("uses Unicode if the locale is UTF-8 or unset", () => {
  is(hasUnicode({}), true);
  is(hasUnicode({ LANG: "C" }), false);
  is(hasUnicode({ LANG: "C", LC_CTYPE: "en_US.utf8" }), true);
  is(hasUnicode({ LANG: "C.UTF-8", LC_ALL: "POSIX" }), false);
});

/**
 * Returns the WCAG 2 contrast ratio of text with the given SGR parameters, in an xterm with the given default colors.
 */
function contrastOf(code: string, defaultText: number, defaultBackground: number): number {
  let [text, background] = [defaultText, defaultBackground];
  for (const [part, paletteIndex] of code.matchAll(/[34]8;5;(\d+)|\d+/g)) {
    const isBasicColor = part.length === 2;
    if (paletteIndex === undefined && !isBasicColor) continue;
    const color = xtermColor(isBasicColor ? Number(part[1]) + (part[0] === "9" ? 8 : 0) : Number(paletteIndex));
    if (part[0] === "4") background = color;
    else text = color;
  }
  const [one, other] = [luminanceOf(text) + 0.05, luminanceOf(background) + 0.05];
  return Math.max(one / other, other / one);
}

function luminanceOf(color: number): number {
  const linear = (shift: number): number => {
    const part = ((color >> shift) & 0xff) / 0xff;
    return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
  };
  return 0.2126 * linear(16) + 0.7152 * linear(8) + 0.0722 * linear(0);
}

test.run();
