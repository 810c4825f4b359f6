/** A run's log lines, captured output, and cursor. */

import type { VNode } from "preact";
import type { HistoryEntry, RunView } from "../../src/core/views/views.ts";
import { pluralize } from "../../src/text/format.ts";
import { Code, JsonSection, Section } from "../components.tsx";
import { usePageState } from "../live.ts";

export function RunOutput({
  view,
  output,
  hasOtherLogs,
}: {
  readonly view: HistoryEntry | RunView;
  readonly output: readonly string[];
  readonly hasOtherLogs: boolean;
}): VNode {
  const { times } = usePageState();
  const { log = [], droppedLineCount = 0 } = view;

  return (
    <>
      {log.length > 0 && (
        <Section
          name="Log"
          note={droppedLineCount > 0 && `${pluralize(droppedLineCount, "line")} omitted after the first 10`}
        >
          <Code wraps>
            {log.map(({ atMs, level, message, fields }, index) => (
              <span key={String(index)} class="block">
                <span class="faint">{times.when(atMs, { hasSeconds: true })}</span>
                {`  ${level === "info" ? "" : `${level}: `}${message}`}
                {fields && <span class="soft"> {JSON.stringify(fields)}</span>}
              </span>
            ))}
          </Code>
          {hasOtherLogs && (
            <p class="faint below">This is one run's log. Each of the earlier runs, below, has its own.</p>
          )}
        </Section>
      )}
      {output.length > 0 && (
        <Section name="Output" note={output.length >= 200 && "last 200 lines"}>
          <Code wraps>{output.join("\n")}</Code>
        </Section>
      )}
      {view.cursor !== undefined && <JsonSection name="Cursor" value={view.cursor} />}
    </>
  );
}
