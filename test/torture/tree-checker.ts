/**
 * Checks the trees from `trees.ts`: a child is created once, its parent gets the result of its last attempt, and one
 * retry of a root repairs everything below it. A job that's left waiting makes the drain fail.
 */

/** The message of every deliberate death. */
export const expectedCause = "Out of stock";

/** `node` is a job's path in its tree, which is empty for the root. */
export type TreeEvent = { readonly node: string } & (
  | { readonly type: "planted" | "felled" }
  /** A dead root is about to be retried. `cause` is its error's message. */
  | { readonly type: "retrying"; readonly cause: string }
  | { readonly type: "began"; readonly jobId: string; readonly token: number }
  /** An attempt is about to return its token. */
  | { readonly type: "returned"; readonly token: number }
  /** A leaf is about to die at random, or a root because of a branch. */
  | { readonly type: "died"; readonly runId: string }
  /** This job's parent got its result. */
  | { readonly type: "received"; readonly result: unknown }
);

export interface TreeCounts {
  childResults: number;
  repairedTrees: number;
  cancelledTrees: number;
}

/** Yields one tree's problems, and adds what it checked to `counts`. */
export function* checkTree(events: readonly TreeEvent[], counts: TreeCounts): Generator<string> {
  const nodes = new Set(events.map(({ node }) => node));
  for (const node of nodes) {
    const own = events.filter((event) => event.node === node);
    yield* checkNode(node, own);
    if (own.some(({ type }) => type === "received")) counts.childResults += 1;
  }

  const has = (type: TreeEvent["type"]): boolean => events.some((event) => event.type === type && event.node === "");
  if (has("planted") && !has("returned")) yield "never reached its end";
  if (has("felled") && nodes.size > 1) counts.cancelledTrees += 1;
  if (has("died") && has("returned")) counts.repairedTrees += 1;

  const deaths = events.filter((event) => event.type === "died");
  const countRuns = (isRoot: boolean): number =>
    new Set(deaths.filter(({ node }) => (node === "") === isRoot).map(({ runId }) => runId)).size;
  if (countRuns(true) > countRuns(false)) yield "died more often than its leaves did";

  for (const { cause } of events.filter((event) => event.type === "retrying"))
    if (cause !== expectedCause) yield `died of ${cause}`;
}

function* checkNode(node: string, events: readonly TreeEvent[]): Generator<string> {
  const attempts = events.filter((event) => event.type === "began");
  const jobIds = new Set(attempts.map(({ jobId }) => jobId));
  if (jobIds.size > 1) yield `created ${node} as ${[...jobIds].join(" and ")}`;

  const returned: unknown[] = events.filter((event) => event.type === "returned").map(({ token }) => token);
  const results = new Set(events.filter((event) => event.type === "received").map(({ result }) => result));
  for (const result of results) {
    if (!returned.includes(result)) yield `got ${result} from ${node}, which never returned it`;
    else if (attempts.some(({ token }) => token > Number(result)))
      yield `ran ${node} again after it returned ${result}`;
  }
}
