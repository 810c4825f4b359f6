/** ANSI colors for the terminal UI and the CLI. */

/** A semantic text style. */
export type Tone = "plain" | "dim" | "strong" | "title" | "good" | "warn" | "bad" | "info" | "accent";

/** How many colors a terminal supports. */
export type ColorDepth = "none" | "8" | "256" | "true";

/** The environment variables that describe a terminal's capabilities. */
export type TerminalEnvironment = Readonly<Record<string, string | undefined>>;

export type Background = "dark" | "light" | "unknown";

/** The style of a highlighted row. */
export type RowStyle = "bar" | "selected";

type Palette = Readonly<Record<Tone | RowStyle, string>>;

// ECMA-48 SGR codes: 1 is bold, 2 is faint, 7 is reverse, 30-37 and 90-97 are the 16 basic colors, and 38;5;n and
// 48;5;n set a 256-color foreground and background. Every color has a WCAG 2 contrast ratio of at least 4.5, even in
// highlighted rows. No color achieves that on both light and dark backgrounds.
const simple = { plain: "", dim: "2", strong: "1", title: "1", bar: "7", selected: "7" };
const noColors: Palette = { ...simple, good: "", warn: "1", bad: "1", info: "", accent: "1" };
const basicPalettes: Readonly<Record<"dark" | "light", Palette>> = {
  dark: { ...simple, title: "1;36", good: "32", warn: "93", bad: "91", info: "36", accent: "95" },
  light: { ...simple, good: "", warn: "35", bad: "31", info: "34", accent: "35" },
};
const extendedPalettes: Readonly<Record<"dark" | "light", Palette>> = {
  dark: {
    ...simple,
    dim: "38;5;248",
    title: "1;38;5;80",
    good: "38;5;114",
    warn: "38;5;221",
    bad: "38;5;210",
    info: "38;5;80",
    accent: "38;5;177",
    bar: "48;5;236",
    selected: "48;5;237",
  },
  light: {
    ...simple,
    dim: "38;5;241",
    title: "1;38;5;25",
    good: "38;5;22",
    warn: "38;5;94",
    bad: "38;5;124",
    info: "38;5;25",
    accent: "38;5;90",
    bar: "48;5;255",
    selected: "48;5;254",
  },
};

const tones: ReadonlyMap<string, Tone> = new Map<string, Tone>([
  ...(["running", "SUCCEEDED", "ready"] as const).map((word) => [word, "good"] as const),
  ...(["retrying", "waiting", "orphaned", "undeclared", "missed", "MISSED", "SKIPPED_OVERLAP"] as const).map(
    (word) => [word, "warn"] as const,
  ),
  ...(["dead", "DEAD", "FAILED", "TIMED_OUT", "LOST", "failed"] as const).map((word) => [word, "bad"] as const),
  ...(["paused", "starting", "draining"] as const).map((word) => [word, "info"] as const),
  ...(["completed", "dismissed", "cancelled", "CANCELLED"] as const).map((word) => [word, "dim"] as const),
]);

/** Returns the tone for a timer state, run state, or outcome. */
export function toneOf(word: string): Tone {
  return tones.get(word) ?? "plain";
}

/**
 * Returns the SGR parameters for a tone in line-oriented output, such as `1;36`, or "" for plain text. If the
 * background is unknown, colored text gets its own dark background.
 */
export function toneCode(tone: Tone, depth: ColorDepth, background: Background): string {
  const isColorless = tone === "plain" || tone === "dim" || tone === "strong" || tone === "title";
  return background === "unknown" && isColorless ? noColors[tone] : cellCode(tone, depth, background);
}

/** Like `toneCode`, for a cell in a full-screen UI. If the background is unknown, every cell gets a dark one. */
export function cellCode(tone: Tone, depth: ColorDepth, background: Background, rowStyle?: RowStyle): string {
  const palette = paletteFor(depth, background);
  const darkColors = depth === "8" ? "40;37" : "48;5;234;38;5;252";
  const baseColors = background === "unknown" && depth !== "none" ? darkColors : "";
  const row = rowStyle === undefined ? "" : palette[rowStyle];
  // In reverse video, the foreground color would become the background.
  return [baseColors, row, row === "7" ? "" : palette[tone]].filter((code) => code !== "").join(";");
}

function paletteFor(depth: ColorDepth, background: Background): Palette {
  if (depth === "none") return noColors;
  const palettes = depth === "8" ? basicPalettes : extendedPalettes;
  return background === "light" ? palettes.light : palettes.dark;
}

/**
 * Infers the background from `KRON_THEME`, or else from the last number in `COLORFGBG`, which is one of the 16 basic
 * colors.
 */
export function backgroundOf({ KRON_THEME, COLORFGBG = "", TERM }: TerminalEnvironment): Background {
  if (KRON_THEME === "light" || KRON_THEME === "dark") return KRON_THEME;
  if (/;(7|15)$/.test(COLORFGBG)) return "light";
  return COLORFGBG.endsWith(";0") || TERM === "linux" ? "dark" : "unknown";
}

/**
 * Parses a terminal's OSC 11 response, such as `rgb:ffff/ffff/dddd`. Returns "unknown" if neither palette would be
 * readable on it.
 */
export function parseBackgroundResponse(response: string): Background {
  const [, ...parts] = /rgba?:([\da-f]{1,4})\/([\da-f]{1,4})\/([\da-f]{1,4})/i.exec(response) ?? [];
  const [red = Number.NaN, green = 0, blue = 0] = parts.map(
    (hex) => (Number.parseInt(hex, 16) / (16 ** hex.length - 1)) ** 2.2,
  );
  const luminance = 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  if (luminance <= 0.035) return "dark";
  return luminance >= 0.78 ? "light" : "unknown";
}

/** Infers a terminal's color depth from its environment. */
export function terminalDepth({ TERM = "", COLORTERM = "", OS }: TerminalEnvironment): ColorDepth {
  if (TERM === "dumb" || TERM.startsWith("vt1") || TERM.startsWith("vt2")) return "none";
  if (/^(truecolor|24bit)$/i.test(COLORTERM)) return "true";
  // Windows consoles don't set TERM.
  if (TERM === "" && OS === "Windows_NT") return "256";
  return /256|kitty|alacritty|ghostty/.test(TERM) ? "256" : "8";
}

/** Whether the locale suggests that the terminal supports Unicode. */
export function hasUnicode({ LC_ALL, LC_CTYPE, LANG }: TerminalEnvironment): boolean {
  const locale = LC_ALL || LC_CTYPE || LANG || "";
  // An unset locale usually means a bare container, whose terminal is most likely a modern one.
  return locale === "" || /utf-?8/i.test(locale);
}

/** Replaces Kron's own symbols with ASCII. Truncated text keeps its width. */
export function toAsciiSymbols(text: string): string {
  return text
    .replace(/(?<![^\s"=])…/g, "...")
    .replaceAll("…", "~")
    .replace(/[├└]/g, "+")
    .replaceAll("→", "->");
}

/**
 * Returns the color depth to use. `--color` and `--no-color` take precedence, then `NO_COLOR` (https://no-color.org),
 * then `FORCE_COLOR`.
 */
export function colorDepth(env: TerminalEnvironment, isTerminal: boolean, flag: boolean | undefined): ColorDepth {
  if (flag === false) return "none";
  const { NO_COLOR = "", FORCE_COLOR } = env;
  if (flag === undefined && NO_COLOR !== "") return "none";

  const detected = terminalDepth(env);
  if (FORCE_COLOR !== undefined) {
    const forced = forcedDepth(FORCE_COLOR, detected);
    if (forced !== "none" || flag === undefined) return forced;
  }

  if (flag === true) return detected === "none" ? "8" : detected;
  return isTerminal ? detected : "none";
}

function forcedDepth(text: string, detected: ColorDepth): ColorDepth {
  switch (text) {
    case "0":
    case "false":
      return "none";
    case "1":
      return "8";
    case "2":
      return "256";
    case "3":
      return "true";
    default:
      return detected === "none" ? "8" : detected;
  }
}
