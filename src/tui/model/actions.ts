/** Helpers for key handlers: run an action, ask for confirmation, or show a notice. */

import type { Action, Confirmation } from "../source.ts";
import type { Model, UpdateResult } from "./model.ts";

/** The most characters that a text input takes. */
export const maxInputLength = 1_000;
const noticeMs = 6_000;

/** Returns how wide the text of a confirmation can be, on a screen this wide. */
export function dialogColumns(columns: number): number {
  return Math.min(72, columns - 4);
}

/** Returns a result that only changes the model. */
export function withoutEffects(model: Model): UpdateResult {
  return { model, effects: [] };
}

/** Closes any overlay and runs `action`. */
export function runAction(model: Model, action: Action): UpdateResult {
  if (model.connection.kind !== "live") return showNotice(model, "Not connected to Kron", { isError: true });
  return { model: { ...model, overlay: { kind: "none" } }, effects: [{ kind: "execute", action }] };
}

/** Opens a confirmation prompt. */
export function askToConfirm(model: Model, confirmation: Confirmation): UpdateResult {
  if (model.connection.kind !== "live") return showNotice(model, "Not connected to Kron", { isError: true });
  return withoutEffects({ ...model, overlay: { ...confirmation, kind: "confirm", text: "" } });
}

/** Opens the command palette with `text` already typed. */
export function openPalette(model: Model, text: string): UpdateResult {
  return withoutEffects({ ...model, overlay: { kind: "palette", text, selected: 0 } });
}

/** Shows a message in the status line for a few seconds. */
export function showNotice(model: Model, text: string, { isError }: { readonly isError: boolean }): UpdateResult {
  return withoutEffects({ ...model, notice: { text, isError, untilMs: model.nowMs + noticeMs } });
}

/** Returns -1 for a key that zooms in, 1 for one that zooms out, and 0 for any other. */
export function zoomStep(key: string): number {
  if (key === "+" || key === "=") return -1;
  return key === "-" ? 1 : 0;
}
