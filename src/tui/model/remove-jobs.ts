/** The keys that remove jobs: `d` for the selected one, and `D` for every match of a list or a search. */

import { type RemovalFilter, searchCaveat } from "../../contract/text/removal-text.ts";
import { dialogColumns, runAction } from "./actions.ts";
import { bodyRows, type Model, type UpdateResult } from "./model.ts";
import { jobId, selectedJob } from "./queues.ts";

/** A confirmation's border, and the lines that say how to answer. */
const frameRows = 4;

/** Returns undefined if the view has nothing for this key to remove. */
export function removeJobs(model: Model, key: "d" | "D"): UpdateResult | undefined {
  const filter = key === "d" ? filterOfSelected(model) : filterOfMatches(model);
  if (filter === undefined) return undefined;

  const room = { rows: bodyRows(model) - frameRows, columns: dialogColumns(model.columns) };
  const caveat = key === "D" && model.view === "search" ? searchCaveat : undefined;
  return runAction(model, { kind: "jobs.remove", filter, room, caveat });
}

function filterOfSelected(model: Model): RemovalFilter | undefined {
  const { view, search } = model;
  const id = view === "search" ? search.results?.items[search.cursor]?.jobId : jobId(selectedJob(model));
  return id ? { ids: [id] } : undefined;
}

function filterOfMatches({ view, search, queue }: Model): RemovalFilter | undefined {
  if (view === "search") return search.words.trim() === "" ? undefined : { query: search.words };
  if (view !== "queue" || queue?.page === undefined) return undefined;

  const { name, state, query, tenant, page } = queue;
  return { queue: name, state: [state], query: query || undefined, tenant, asOf: page.asOfMs };
}
