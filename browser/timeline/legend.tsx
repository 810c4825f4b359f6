/** The timeline's legend and SVG fill patterns. */

import type { VNode } from "preact";
import { bar, failedBlock, rowMiddle } from "./shapes.tsx";

/** Explains each kind of mark. */
export function Legend(): VNode {
  const entries = [
    ["succeeded", 22, bar("succeeded", 0, 22)],
    [
      "run volume",
      22,
      <g key="" class="ran">
        <path class="area" d="M1 18V10H8V7H15V12H21V18" />
        <path class="outline" d="M1 18V10H8V7H15V12H21V18" />
      </g>,
    ],
    ["running", 22, bar("running", 0, 22)],
    ["dead", 16, failedBlock(0, 16, 1)],
    ["missed", 16, bar("missed", 1, 14)],
    ["missed on purpose", 16, bar("quiet", 1, 14)],
    ["waiting", 22, bar("waiting", 0, 22)],
    ["due, with typical duration", 22, [bar("length", 0, 22), bar("due", 0, 2)]],
    ["repeated hour (DST), runs once", 8, <circle key="" class="once" cx={4} cy={rowMiddle} r={3} />],
  ] as const;
  return (
    <ul class="legend" aria-label="Legend">
      {entries.map(([name, width, shape]) => (
        <li key={name}>
          <svg class="chart" width={width} height={24} aria-hidden="true">
            {shape}
          </svg>
          {name}
        </li>
      ))}
    </ul>
  );
}

/** The hatch patterns that `charts.css` references. Render this once per page. */
export function HatchPatterns(): VNode {
  return (
    <svg class="hatches" width={0} height={0} aria-hidden="true">
      {Object.entries({ waiting: 4, waited: 4, off: 5 }).map(([id, size]) => (
        <pattern
          key={id}
          id={id}
          width={size}
          height={size}
          patternUnits="userSpaceOnUse"
          patternTransform="rotate(45)"
        >
          <line y2={size} />
        </pattern>
      ))}
    </svg>
  );
}
