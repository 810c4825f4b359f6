import { is, ok } from "uvu/assert";
import {
  answeredBackground,
  backgroundOf,
  cellCode,
  colourDepth,
  hasUnicode,
  terminalDepth,
  toneCode,
  toneOf,
  withAsciiSigns,
} from "../../src/text/palette.ts";
import { suite } from "../support/suite.ts";
import { xtermColour } from "../tui/xterm-colour.ts";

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
  const depth = (env: Record<string, string>, isTerminal = true) => colourDepth(env, isTerminal, undefined);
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
  is(colourDepth({ TERM: "xterm", FORCE_COLOR: "3" }, true, false), "none");
  is(colourDepth({ TERM: "xterm", NO_COLOR: "1" }, false, true), "8");
  is(colourDepth({ TERM: "xterm-256color", FORCE_COLOR: "0" }, false, true), "256");
  is(colourDepth({ TERM: "xterm", FORCE_COLOR: "3" }, false, true), "true");
  is(colourDepth({ TERM: "dumb" }, false, true), "8");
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
  // Foreground and background colors of xterm, VS Code, Nord, and Solarized. Only xterm's are checked against its 16-color palette.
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
      for (const [text, behind] of terminals[background]) {
        if (depth === "8" && text !== 0 && behind !== 0) continue;
        const codes = tones.flatMap((tone) => [
          toneCode(tone, depth, background),
          ...([undefined, "bar", "selected"] as const).map((look) => cellCode(tone, depth, background, look)),
        ]);
        for (const code of codes) {
          const contrast = contrastOf(code, text, behind);
          ok(contrast >= 4.5, `${code} on ${behind.toString(16)} has ${contrast}`);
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
  is(answeredBackground("rgb:fdfd/f6f6/e3e3"), "light");
  is(answeredBackground("rgb:2e/34/40"), "dark");
  is(answeredBackground("rgb:8000/8000/8000"), "unknown");
  is(answeredBackground("?"), "unknown");
});

test("the ASCII fallback preserves the width of truncated text", () => {
  is(withAsciiSigns("… and repo…  1 → 2, … ü"), "... and repo~  1 -> 2, ... ü");
});

test("uses Unicode if the locale is UTF-8 or unset", () => {
  is(hasUnicode({}), true);
  is(hasUnicode({ LANG: "C" }), false);
  is(hasUnicode({ LANG: "C", LC_CTYPE: "en_US.utf8" }), true);
  is(hasUnicode({ LANG: "C.UTF-8", LC_ALL: "POSIX" }), false);
});

/** Returns the WCAG 2 contrast ratio of text with the given SGR parameters, in an xterm with the given default colors. */
function contrastOf(code: string, ownText: number, ownBackground: number): number {
  let [text, background] = [ownText, ownBackground];
  for (const [part, many] of code.matchAll(/[34]8;5;(\d+)|\d+/g)) {
    const isOfSixteen = part.length === 2;
    if (many === undefined && !isOfSixteen) continue;
    const colour = xtermColour(isOfSixteen ? Number(part[1]) + (part[0] === "9" ? 8 : 0) : Number(many));
    if (part[0] === "4") background = colour;
    else text = colour;
  }
  const [one, other] = [luminanceOf(text) + 0.05, luminanceOf(background) + 0.05];
  return Math.max(one / other, other / one);
}

function luminanceOf(colour: number): number {
  const linear = (shift: number): number => {
    const part = ((colour >> shift) & 0xff) / 0xff;
    return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
  };
  return 0.2126 * linear(16) + 0.7152 * linear(8) + 0.0722 * linear(0);
}

test.run();
