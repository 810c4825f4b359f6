/** A tree of jobs that waits partway through, for tests that copy or examine stored data. */

import { until } from "../../scripts/harness/deadline.ts";
import type { Kron } from "./shipped.ts";

/**
 * A `book` invokes a `cover`, and then a `chapter` that invokes three `page`s. One completes, one dies, and one waits for the
 * signal "go". Returns a live list of the covers and pages that get rendered.
 */
export function defineBook(kron: Kron): unknown[] {
  const rendered: unknown[] = [];
  kron.task("cover", () => rendered.push("cover") && "a cover");
  kron.task("page", { maxAttempts: 1 }, async ({ payload, waitFor }) => {
    if (payload === "late") await waitFor("go", { timeout: "30d" });
    rendered.push(payload);
    if (payload === "torn") throw new Error("Torn");
    return `a ${payload} page`;
  });
  kron.task("chapter", async ({ invokeMany }) => {
    const pages = ["plain", "torn", "late"].map((payload) => ({ payload }));
    return (await invokeMany("pages", "page", pages)).map(({ state, result }) => result ?? state);
  });
  kron.task("book", async ({ invoke }) => [await invoke("cover", "cover"), await invoke("chapter", "chapter")]);
  return rendered;
}

export const finishedBook = ["a cover", ["a plain page", "dead", "a late page"]];

/** Resolves to the IDs in a new book's tree, once only its late page is holding it up. */
export async function startBook(kron: Kron, id: string) {
  await kron.enqueue("book", null, { id });

  const list = async (task: string) => (await kron.jobs.list({ prefix: id, task })).items;
  const waiting = async (task: string) => (await list(task)).find((job) => job.waitingFor)?.id;
  await until(async () => {
    const pages = (await list("page")).map(({ state }) => state).sort();
    const waits = await Promise.all(["book", "chapter", "page"].map(waiting));
    return pages.join() === "completed,dead,scheduled" && waits.every(Boolean);
  }, "the tree waits");

  const [chapter, late] = [String(await waiting("chapter")), String(await waiting("page"))];
  return { chapter, late, plain: late.replace(/2$/, "0"), torn: late.replace(/2$/, "1") };
}
