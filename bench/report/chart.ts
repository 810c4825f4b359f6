/**
 * Draws peers as rows of bars, in side-by-side panels. The SVG paints its own background, so it's legible on any page.
 */

import { peers } from "../peers/peers.ts";
import type { Column } from "../workload.ts";
import { formatValue, type Summary } from "./results.ts";

export interface Panel {
  readonly title: string;
  readonly unit: Column["unit"];
  readonly summaryOf: (peer: string) => Summary | undefined;
}

const width = 880;
const margin = 16;
const labelWidth = 150;
/** Room for the value after the longest bar. */
const valueWidth = 76;
const top = 72;
const rowHeight = 26;
const barHeight = 16;
const style = `svg { --page: #fff; --text: #1f2328; --muted: #59636e; --kron: #0969da; --peer: #8c959f }
@media (prefers-color-scheme: dark) { svg { --page: #0d1117; --text: #f0f6fc; --muted: #9198a1; --kron: #4493f8; --peer: #6e7681 } }
text { font: 13px system-ui, sans-serif; fill: var(--text) }
.page { fill: var(--page) } .bold { font-weight: 600 } .muted { fill: var(--muted) } .range { stroke: var(--text) }
.kron { fill: var(--kron) } .peer { fill: var(--peer) }`;

/** Each panel has its own linear scale, starting at zero. */
export function drawChart(title: string, peerIds: readonly string[], panels: readonly Panel[]): string {
  const height = top + peerIds.length * rowHeight + 36;
  const panelWidth = (width - labelWidth - 2 * margin) / panels.length;
  const legend = "Bars are medians, and lines span all samples.";
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${title}</title>`,
    `<style>${style}</style>`,
    `<rect class="page" width="${width}" height="${height}" rx="6"/>`,
    drawText(margin, 26, title, "bold"),
    ...peerIds.map((id, row) => drawText(margin, middleOf(row) + 4, peers[id]?.title ?? id)),
    ...panels.flatMap((panel, i) => drawPanel(panel, peerIds, margin + labelWidth + i * panelWidth, panelWidth)),
    drawText(margin, height - margin, legend, "muted"),
    "</svg>\n",
  ].join("\n");
}

function drawPanel(
  { title, unit, summaryOf }: Panel,
  peerIds: readonly string[],
  left: number,
  panelWidth: number,
): string[] {
  const largest = Math.max(...peerIds.map((id) => summaryOf(id)?.max ?? 0));
  const xOf = (value: number): number => Math.round(left + Math.max(1, (value / largest) * (panelWidth - valueWidth)));
  const bars = peerIds.flatMap((id, row) => {
    const [summary, x, y] = [summaryOf(id), Math.round(left), middleOf(row)];
    if (summary === undefined) return drawText(x, y + 4, "no result", "muted");
    const kind = id.startsWith("kron") ? "kron" : "peer";
    return [
      `<rect class="${kind}" x="${x}" y="${y - barHeight / 2}" width="${xOf(summary.median) - x}" height="${barHeight}"/>`,
      `<path class="range" d="M${xOf(summary.min)} ${y}H${xOf(summary.max)}"/>`,
      drawText(xOf(summary.max) + 6, y + 4, formatValue(summary.median, unit === "/s" ? "" : unit)),
    ];
  });
  return [drawText(Math.round(left), top - 12, title, "muted"), ...bars];
}

function middleOf(row: number): number {
  return top + (row + 0.5) * rowHeight;
}

function drawText(x: number, y: number, text: string, className?: string): string {
  return `<text x="${x}" y="${y}"${className === undefined ? "" : ` class="${className}"`}>${text}</text>`;
}
