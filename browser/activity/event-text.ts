/** Describes the activity chart's events. */

import type { ActivityEvent } from "../../src/contract/results/activity-view.ts";
import { unreachable } from "../../src/primitives/assert.ts";
import { pluralize } from "../../src/text/format.ts";
import { shortId } from "../../src/text/prose.ts";

/** Returns text like `shop-web started` or `dana paused exports`. */
export function describeEvent(event: ActivityEvent): string {
  switch (event.kind) {
    case "restart":
      return `${shortId(event.process ?? "Kron")} started`;
    case "unresponsive":
      return `${shortId(event.process ?? "A process")} stopped responding`;
    case "lost":
      return `${shortId(event.process ?? "A process")} was lost`;
    case "pause":
      if (event.queue === undefined) return "Everything paused";
      return event.by ? `${shortId(event.by)} paused ${shortId(event.queue)}` : `${shortId(event.queue)} paused`;
    case "limits":
      return `${shortId(event.queue ?? "")} limits changed${event.by ? ` by ${shortId(event.by)}` : ""}`;
    case "burst":
      return `${pluralize(event.count, "job")} came due`;
    default:
      return unreachable(event);
  }
}
