import type { VNode } from "preact";
import { shortId } from "../src/text/prose.ts";
import { ConfirmButton } from "./actions.tsx";
import { callApi, newRequestId } from "./connection.ts";
import { href } from "./route.ts";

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
