import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { pluralize } from "../src/text/format.ts";
import { formatList, shortId } from "../src/text/prose.ts";
import { ConfirmButton, ConfirmDialog, DialogButton, type DialogProps } from "./actions.tsx";
import { LoadError } from "./components.tsx";
import { ApiError, callApi, newRequestId, toApiError } from "./connection.ts";
import { href } from "./route.ts";

const batchSize = 500;
const maxNamedTimers = 10;

/** Removes a timer, and goes to the list, since its page is gone too. */
export function RemoveTimerButton({ id }: { readonly id: string }): VNode {
  const remove = async (): Promise<void> => {
    await callApi("timer.remove", { id, requestId: newRequestId() });
    location.hash = href("timers");
  };

  return (
    <ConfirmButton
      variant="main"
      title={`Remove ${shortId(id)}?`}
      description="This deletes the timer and cancels its unfinished jobs. You can't undo it. If it's defined in code, it returns when your app restarts."
      confirmLabel="Remove timer"
      onConfirm={remove}
    >
      Remove…
    </ConfirmButton>
  );
}

/** Removes the timers that are no longer in the code, and whose IDs contain `match`. */
export function RemoveUndeclaredButton({ match, count }: { readonly match: string; readonly count: number }): VNode {
  return (
    <DialogButton variant="main" renderDialog={(close) => <RemoveUndeclaredDialog match={match} close={close} />}>
      Remove {pluralize(count, "timer")}…
    </DialogButton>
  );
}

/** Removes only the timers that it found when it opened, and only if they're still not in the code. */
function RemoveUndeclaredDialog({ match, close }: DialogProps & { readonly match: string }): VNode {
  const [found, setFound] = useState<readonly string[] | ApiError>();
  useEffect(() => void listUndeclared(match).then(setFound, (error: unknown) => setFound(toApiError(error))), []);

  const ids = found instanceof ApiError ? [] : (found ?? []);
  const names = ids.slice(0, maxNamedTimers).map(shortId);
  if (ids.length > names.length) names.push(pluralize(ids.length - names.length, "other"));

  return (
    <ConfirmDialog
      title={ids.length === 0 ? "Remove timers?" : `Remove ${pluralize(ids.length, "timer")}?`}
      description="This deletes them and cancels their unfinished jobs. You can't undo it."
      confirmLabel="Remove timers"
      isDisabled={ids.length === 0}
      close={close}
      onConfirm={() => removeUndeclared(ids)}
    >
      {found instanceof ApiError ? (
        <LoadError subject="the timers" apiError={found} />
      ) : (
        <p class="anywhere">{found === undefined ? "Loading…" : formatList(names)}</p>
      )}
    </ConfirmDialog>
  );
}

async function listUndeclared(match: string): Promise<string[]> {
  const query = { show: "undeclared", omitJobs: true, limit: batchSize, ...(match && { match }) } as const;
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const { rows, next } = await callApi("timer.table", { ...query, ...(cursor && { cursor }) });
    ids.push(...rows.map(({ id }) => id));
    cursor = next;
  } while (cursor !== undefined);
  return ids;
}

async function removeUndeclared(ids: readonly string[]): Promise<void> {
  const kept: string[] = [];
  for (let at = 0; at < ids.length; at += batchSize) {
    const selection = { ids: ids.slice(at, at + batchSize), condition: ["undeclared"] } as const;
    const { items } = await callApi("timer.change", { action: "remove", ...selection, requestId: newRequestId() });
    kept.push(
      ...items.flatMap(({ changed, code, reason }) => (changed || code !== "KRON_TIMER_STATE" ? [] : (reason ?? ""))),
    );
  }
  if (kept.length === 0) return;

  const message = `${pluralize(kept.length, "timer wasn't", "timers weren't")} removed. ${kept[0]}`;
  throw new ApiError({ error: { code: "KRON_TIMER_STATE", message } });
}
