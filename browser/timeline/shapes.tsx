/** SVG primitives for the timeline's marks. */

import type { VNode } from "preact";
import { formatCount } from "../../src/text/format.ts";
import type { Bucket, Scale } from "./scale.ts";

/** Row height and vertical center, in pixels. */
export const rowHeight = 24;
export const rowMiddle = 12;

/** A bar centered vertically in the row. `className` is a class from `charts.css`. */
export function bar(className: string, left: number, width: number, height = 12): VNode {
  const radius = className.startsWith("wait") ? 0 : Math.min(width / 2, height / 4 + 0.5);
  return (
    <rect
      class={className}
      x={left}
      y={rowMiddle - height / 2}
      width={Math.max(0, width)}
      height={height}
      rx={radius}
    />
  );
}

/** Returns the width a failure block needs to fit its count. */
export function blockWidth(count: number): number {
  return Math.max(16, 8 + 6.5 * formatCount(count).length);
}

/** A red block, showing an X for one failed run or a count for several. */
export function failedBlock(left: number, width: number, count: number): VNode {
  const middle = left + width / 2;
  return (
    <g>
      {bar("failed", left, width, 16)}
      {count === 1 ? (
        <path class="cross" d={`M${middle - 3} ${rowMiddle - 3}l6 6m0-6l-6 6`} />
      ) : (
        label("on-color", middle, formatCount(count))
      )}
    </g>
  );
}

/** A text label centered vertically in the row. */
export function label(className: string, x: number, text: string, anchor?: "end"): VNode {
  return (
    <text class={className} x={x} y={rowMiddle + 4} text-anchor={anchor}>
      {text}
    </text>
  );
}

/** A stepped area chart. */
export interface Area {
  readonly className: "ran" | "past" | "later";
  readonly steps: readonly Bucket[];
  /** The count that maps to `height`. Heights use a square root scale, so small counts stay visible. */
  readonly maxCount: number;
  readonly bottom: number;
  readonly height: number;
}

/**
 * Draws counts as a stepped line with a light fill. The outline is left open at the chart's edges and at the "now"
 * line.
 */
export function steppedArea({ className, steps, maxCount, bottom, height }: Area, scale: Scale): VNode | null {
  if (steps.length === 0) return null;
  const isAtEdge = (x: number): boolean =>
    [scale.left, scale.middle, scale.right].some((edge) => Math.abs(edge - x) < 1);

  let areaPath = "";
  let outline = "";
  steps.forEach(({ index, left, right, count }, at) => {
    const top = (bottom - Math.max(2, Math.sqrt(count / maxCount) * height)).toFixed(1);
    if (steps[at - 1]?.index !== index - 1) {
      areaPath += `M${left} ${bottom}`;
      outline += `M${left} ${isAtEdge(left) ? top : bottom}`;
    }
    areaPath += `V${top}H${right}`;
    outline += `V${top}H${right}`;
    if (steps[at + 1]?.index === index + 1) return;
    areaPath += `V${bottom}Z`;
    if (!isAtEdge(right)) outline += `V${bottom}`;
  });

  return (
    <g class={className}>
      <path class="area" d={areaPath} />
      <path class="outline" d={outline} />
    </g>
  );
}

/** Returns the largest count, or `min` if that's larger. */
export function largestCount(steps: readonly Bucket[], min: number): number {
  return Math.max(min, ...steps.map(({ count }) => count));
}

/** Estimates a label's width in pixels. */
export function textWidth(text: string): number {
  return text.length * 6.6;
}
