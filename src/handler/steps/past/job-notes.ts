/** Reads the notes about a whole job that still apply, and names new ones. */

import { EntryKind, isOnPath, isStep, type LedgerEntry } from "../../../core/model/runs/ledger.ts";
import { type Debt, isJobNote, type JobNote, jobNoteEntry, noteOf } from "../../../core/model/runs/ledger-notes.ts";

export class JobNotes {
  /** It lasts until the job gets past where it stopped, ends a wait, or is restarted. */
  readonly debt: Debt | undefined;
  /** Whether an earlier attempt got to the end of the handler, and the job has done nothing since. */
  readonly hasReturned: boolean = false;
  #count = 0;

  constructor(entries: readonly LedgerEntry[]) {
    for (const entry of entries) {
      if (isOnPath(entry) || entry.kind === EntryKind.REWIND) {
        this.hasReturned = false;
        if (!isStep(entry)) this.debt = undefined;
      }

      const note = noteOf(entry);
      if (!isJobNote(note)) continue;

      this.#count += 1;
      if (note.kind === "returned") this.hasReturned = true;
      else this.debt = note.kind === "debt" ? note.debt : undefined;
    }
  }

  /** The caller has to save it. */
  createEntry(note: JobNote): LedgerEntry {
    return jobNoteEntry(note, this.#count++);
  }
}
