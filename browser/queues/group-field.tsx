import type { VNode } from "preact";
import { useId } from "preact/hooks";
import { describeUnknownGroup } from "../../src/contract/text/queue-text.ts";
import { bindText } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useLive } from "../live.ts";

interface GroupFieldProps {
  readonly queue: string;
  readonly group: string;
  readonly onChange: (group: string) => void;
}

/** Asks for a group. Any name is allowed, since its jobs may come later, but a typo would silently match nobody. */
export function GroupField({ queue, group, onChange }: GroupFieldProps): VNode {
  const listId = useId();
  const { key, value: matches } = useLive(group, () => callApi("group.match", { queue, match: group }), 10_000);

  return (
    <div>
      <label class="field">
        <span>Group</span>
        <input type="text" required maxLength={200} list={listId} {...bindText(group, onChange)} />
      </label>
      <datalist id={listId}>
        {matches?.similar.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      <p class="warn spaces" role="status">
        {group !== "" && key === group && matches !== undefined && describeUnknownGroup(group, matches)}
      </p>
    </div>
  );
}
