/** Renders terminal UI screens as SVG for the docs, cell by cell, in 256 colors. */

import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { cellCode, type RowStyle, type Tone } from "../../src/text/palette.ts";
import { displayWidth } from "../../src/text/width.ts";
import type { Row } from "../../src/tui/layout/row.ts";
import { screenRows } from "./screens.ts";
import { xtermColor } from "./xterm-color.ts";

/** The screenshots that the docs use. */
export const screenshots: readonly {
  readonly screen: string;
  readonly columns: number;
  readonly rows: number;
  readonly path: string;
}[] = [
  { screen: "overview", columns: 80, rows: 24, path: "docs/images/top-overview.svg" },
  { screen: "queue", columns: 80, rows: 24, path: "docs/images/top-queue.svg" },
];

const cellWidth = 8.4;
const cellHeight = 18;
const margin = 12;
const fontSize = 14;

const boldTones: ReadonlySet<Tone> = new Set(["strong", "title"]);
// Block characters are drawn as rectangles, because fonts leave gaps between them.
const eighths = "▁▂▃▄▅▆▇█";

/** Renders the named entry of `screens` as SVG. */
export function renderScreenshot(screen: string, columns: number, rows: number): string {
  const width = round(columns * cellWidth + 2 * margin);
  const height = rows * cellHeight + 2 * margin;
  const lines = screenRows(screen, columns, rows).flatMap((row, at) => drawRow(row, at, columns));
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>kron tui: ${screen}</title>`,
    `<rect width="${width}" height="${height}" rx="8" fill="#14161b"/>`,
    `<g font-family="ui-monospace, SFMono-Regular, Menlo, Consolas, 'DejaVu Sans Mono', monospace" font-size="${fontSize}" xml:space="preserve">`,
    ...lines,
    "</g>",
    "</svg>",
    "",
  ].join("\n");
}

/** Resolves a screenshot's path against the repository root. */
export function screenshotPath(path: string): string {
  return repositoryPath(path);
}

function drawRow({ spans, style }: Row, at: number, columns: number): string[] {
  const y = margin + at * cellHeight;
  const drawn: string[] = [];
  if (style !== undefined) {
    drawn.push(
      `<rect x="${margin}" y="${y}" width="${round(columns * cellWidth)}" height="${cellHeight}" fill="${colorOf("plain", style)}"/>`,
    );
  }
  let column = 0;
  for (const [text, tone] of spans) {
    for (const part of text.match(/[▁-█]+|[^▁-█]+/g) ?? []) {
      const isBlocks = eighths.includes(part[0] ?? "");
      drawn.push(...(isBlocks ? drawBlocks(part, column, y, tone) : drawText(part, column, y, tone)));
      column += displayWidth(part);
    }
  }
  return drawn;
}

/** Gives each run of words an explicit position and width, so columns line up in any font. */
function drawText(text: string, column: number, y: number, tone: Tone): string[] {
  const weight = boldTones.has(tone) ? ' font-weight="bold"' : "";
  return [...text.matchAll(/\S+(?: \S+)*/g)].map((words) => {
    const [shown] = words;
    const before = displayWidth(text.slice(0, words.index));
    const position = `x="${xOf(column + before)}" y="${y + 13}" textLength="${round(displayWidth(shown) * cellWidth)}"`;
    return `<text ${position} fill="${colorOf(tone)}"${weight}>${escaped(shown)}</text>`;
  });
}

function drawBlocks(text: string, column: number, y: number, tone: Tone): string[] {
  // Merge adjacent blocks of the same height.
  let from = 0;
  return (text.match(/(.)\1*/gu) ?? []).map((run) => {
    const height = round((cellHeight * (eighths.indexOf(run[0] ?? "") + 1)) / 8);
    const x = xOf(column + from);
    from += run.length;
    const size = `width="${round(run.length * cellWidth)}" height="${height}"`;
    return `<rect x="${x}" y="${round(y + cellHeight - height)}" ${size} fill="${colorOf(tone)}" shape-rendering="crispEdges"/>`;
  });
}

/** Returns a tone's color on a dark background, or a row's highlight color if `style` is given. */
function colorOf(tone: Tone, style?: RowStyle): string {
  const [index = tone === "strong" ? 231 : 253] = /(?<=;5;)\d+/.exec(cellCode(tone, "256", "dark", style)) ?? [];
  return `#${xtermColor(Number(index)).toString(16).padStart(6, "0")}`;
}

function xOf(column: number): number {
  return round(margin + column * cellWidth);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}

function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
