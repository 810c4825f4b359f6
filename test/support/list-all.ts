import type { Kron, TimersFilter, TimerView } from "../../src/index.ts";

/** Like `list()`, but includes enqueued jobs. */
export async function listAll(
  api: Pick<Kron, "list" | "jobs" | "status">,
  filter: Omit<TimersFilter, "state"> = {},
): Promise<TimerView[]> {
  const views = new Map((await api.list(filter)).map((timer) => [timer.id, timer]));
  let cursor: string | undefined;
  do {
    const page = await api.jobs.list({ ...filter, limit: 1_000, cursor });
    for (const view of await Promise.all(page.items.map(({ id }) => api.status(id)))) {
      if (view !== undefined && !views.has(view.id)) views.set(view.id, view);
    }
    cursor = page.cursor;
  } while (cursor !== undefined);

  return [...views.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}
