/** Events of the screen. Types only. */

import type { RuntimeStats } from "../../api/results.ts";
import type { Answer, DataName, EventFacts, Query } from "../source.ts";
import type { ViewName } from "./model.ts";

/** The meaning of a click on a place of the screen. */
export type Hit =
  | { readonly kind: "view"; readonly view: ViewName }
  | { readonly kind: "row"; readonly index: number }
  | { readonly kind: "key"; readonly key: string };

/** An event. Keys are the character they type, or a name such as `up`, `pagedown`, `enter`, `escape`, `ctrl-c`. */
export type TuiEvent =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "hit"; readonly hit: Hit }
  | { readonly kind: "resize"; readonly columns: number; readonly rows: number }
  | { readonly kind: "tick"; readonly nowMs: number }
  | { readonly kind: "connected" }
  | { readonly kind: "files"; readonly holder: number | undefined }
  | { readonly kind: "lost"; readonly why: string }
  | { readonly kind: "stats"; readonly stats: RuntimeStats }
  | Answered
  | { readonly kind: "noDetail"; readonly id: string; readonly why: string }
  | { readonly kind: "events"; readonly timerId: string | undefined; readonly items: readonly EventFacts[] }
  | { readonly kind: "done"; readonly text: string }
  | { readonly kind: "failed"; readonly text: string };

/** Requested data that has arrived. */
export type Answered = {
  [Name in DataName]: { readonly kind: Name; readonly query: Query<Name>; readonly answer: Answer<Name> };
}[DataName];
