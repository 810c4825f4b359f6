/** The form fields for overriding a queue's or a group's limits. */

import { Fragment, type VNode } from "preact";
import { useId } from "preact/hooks";
import { limitNames, limitText } from "../../src/contract/text/queue-text.ts";
import type { QueueChanges, QueueLimitOptions } from "../../src/core/options/queue-options.ts";
import { ApiError, callApi, toApiError } from "../connection.ts";

/** The text of each edited field. Only these are sent, so someone else's change to another limit isn't undone. */
export type LimitEdits = Readonly<Record<string, string>>;

interface LimitFieldsProps {
  readonly names: readonly (keyof typeof limitText)[];
  /** The limits that apply where a field is blank, and the heading of their column. */
  readonly defaults: QueueLimitOptions;
  readonly defaultsLabel: string;
  readonly overrides: QueueLimitOptions | undefined;
  readonly edits: LimitEdits;
  readonly onEdit: (edits: LimitEdits) => void;
}

export function LimitFields({ names, defaults, defaultsLabel, overrides, edits, onEdit }: LimitFieldsProps): VNode {
  const fieldId = useId();
  return (
    <div class="limit-fields">
      <span />
      <span class="faint">{defaultsLabel}</span>
      <span class="faint">Override</span>
      {names.map((limit) => (
        <Fragment key={limit}>
          <label for={fieldId + limit}>
            {limitText[limit].name}
            {isRate(limit) && <span class="faint">, such as 100/1m</span>}
          </label>
          <span class="soft">{defaults[limit] ?? "None"}</span>
          <input
            id={fieldId + limit}
            {...(isRate(limit) ? { maxLength: 100 } : { type: "number", min: 1 })}
            value={edits[limit] ?? overrides?.[limit] ?? ""}
            onInput={({ currentTarget }) => onEdit({ ...edits, [limit]: currentTarget.value })}
          />
        </Fragment>
      ))}
    </div>
  );
}

/** Saves the edits. If Kron refuses one, the error names its field by its label. */
export async function saveLimits(
  target: { readonly queue: string; readonly group?: string },
  edits: LimitEdits,
): Promise<void> {
  if (Object.keys(edits).length === 0) return;

  await callApi("queue.update", { ...target, limits: parseLimitEdits(edits) }).catch((error: unknown) => {
    const { code, message, hint } = toApiError(error);
    if (code?.endsWith("_INVALID") !== true) throw error;
    throw new ApiError({ error: { code, message: withLabel(message), hint } });
  });
}

/** Only the first name is replaced, since "rate" is also a word, and the rest may be what someone typed. */
function withLabel(message: string): string {
  const pattern = new RegExp(`(?:limits\\.)?\\b(${limitNames.join("|")})\\b`);
  return message.replace(pattern, (_, name: keyof typeof limitText) => `"${limitText[name].name}"`);
}

/** A blank field removes its override. */
function parseLimitEdits(edits: LimitEdits): QueueChanges {
  return Object.fromEntries(Object.entries(edits).map(([limit, text]) => [limit, parseLimit(limit, text.trim())]));
}

function isRate(limit: string): boolean {
  return limit === "rate" || limit === "groupRate";
}

function parseLimit(limit: string, text: string): string | number | null {
  if (text === "") return null;
  return isRate(limit) ? text : Number(text);
}
