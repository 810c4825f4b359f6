import type { JobView, Kron, TimersFilter, TimerView } from "../../src/index.ts";

/** Like `list()`, but includes enqueued jobs. */
export async function listAll(
  api: Pick<Kron, "list" | "jobs">,
  filter: Omit<TimersFilter, "state"> = {},
): Promise<(TimerView | JobView)[]> {
  const views = new Map<string, TimerView | JobView>((await api.list(filter)).map((timer) => [timer.id, timer]));
  let cursor: string | undefined;
  do {
    const page = await api.jobs.list({ ...filter, limit: 1_000, cursor });
    for (const view of page.items) {
      if (view.timerId === undefined && !views.has(view.id)) views.set(view.id, view);
    }
    cursor = page.cursor;
  } while (cursor !== undefined);

  return [...views.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}
