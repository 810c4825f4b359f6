/** The drawn half of the waterfall: its axis and bars. The text beside them says the same, for screen readers. */

import type { VNode } from "preact";
import { lengthOf, type Span, type StepScale } from "../../../src/contract/text/step-scale.ts";
import { formatDurationLabel } from "../../../src/text/prose.ts";
import { usePageState } from "../../live.ts";

export interface Bar extends Span {
  /** Its CSS classes. */
  readonly look: string;
}

/** More breaks than these would hide the bars, or have no room for their labels. */
const maxShadedBreaks = 40;
const maxLabeledBreaks = 5;

export function Track({
  bars,
  scale,
}: {
  readonly bars: readonly Bar[];
  readonly scale: Pick<StepScale, "positionOf">;
}): VNode {
  return (
    <div class="track" aria-hidden="true">
      {bars.map((bar, index) => (
        <i key={String(index)} class={bar.look} style={placeOf(bar, scale)} />
      ))}
    </div>
  );
}

/** Shows when the rows below begin and end, and how long each shortened stretch really was. */
export function Axis({ scale }: { readonly scale: StepScale }): VNode {
  const { times } = usePageState();
  const { fromMs, toMs, breaks } = scale;
  return (
    <div class="step-axis faint" aria-hidden="true">
      <div class="ends">
        <span>{times.when(fromMs, { hasSeconds: true })}</span>
        <span>{formatDurationLabel(toMs - fromMs)} later</span>
      </div>
      <div class="track">
        {breaks.length <= maxLabeledBreaks &&
          breaks.map((gap) => (
            <span key={gap.fromMs} style={placeOf(gap, scale)}>
              {formatDurationLabel(lengthOf(gap))}
            </span>
          ))}
      </div>
    </div>
  );
}

/** Returns the background that shades a scale's breaks in every track. */
export function shadeBreaks({ breaks, positionOf }: StepScale): string {
  if (breaks.length === 0 || breaks.length > maxShadedBreaks) return "none";

  const stops = breaks.map((gap) => {
    const [from, to] = [gap.fromMs, gap.toMs].map((atMs) => percent(positionOf(atMs)));
    // The last pixel stays clear, to part it from a break that follows at once.
    return `transparent ${from}, var(--break) ${from} calc(${to} - 1px), transparent calc(${to} - 1px)`;
  });
  return `linear-gradient(to right, ${stops.join()})`;
}

function placeOf({ fromMs, toMs }: Span, { positionOf }: Pick<StepScale, "positionOf">) {
  return { left: percent(positionOf(fromMs)), width: percent(positionOf(toMs) - positionOf(fromMs)) };
}

function percent(fraction: number): string {
  return `${(100 * fraction).toFixed(3)}%`;
}
