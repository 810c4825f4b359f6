/** Takes a program through 30 hours, with one event in them. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseDuration } from "../../src/core/time/duration.ts";
import type { Event } from "./events.ts";
import { followAdvice } from "./operator.ts";
import { judge } from "./oracle.ts";
import { Production } from "./production.ts";
import type { Program } from "./program.ts";

/** The operator comes late enough for any alert to have been sent, and often enough for one fix to lead to another. */
const operatorVisits = ["4h", "6h", "27h"];
const end = "30h";

/** Rejects, with the whole story, if the program came to any harm. */
export async function tellStory(program: Program, event: Event): Promise<void> {
  const production = new Production(program, mkdtempSync(join(tmpdir(), "kron-ordinary-")));
  try {
    await production.install();
    const problems = await run(production, event);
    if (problems.length > 0) throw new Error([...new Set(problems)].join("\n"));
  } catch (error) {
    // uvu prints the stack too, which would repeat the story.
    throw Object.assign(new Error([(error as Error).message, "", ...production.story].join("\n")), {
      stack: (error as Error).stack,
    });
  } finally {
    await production.abandon();
    rmSync(production.directory, { recursive: true });
  }
}

async function run(production: Production, event: Event): Promise<string[]> {
  const problems: string[] = [];
  const visit = async (): Promise<void> => {
    for (const message of await followAdvice(production)) problems.push(`This advice is no help: ${message}`);
  };

  const requests = Object.entries(production.program.requests ?? {});
  const agenda = [
    ...requests.map(([after, request]) => ({ after, act: () => production.serve(request) })),
    ...operatorVisits.map((after) => ({ after, act: visit })),
    { after: end, act: async () => void problems.push(...(await judge(production, event))) },
  ].map(({ after, act }) => ({ atMs: parseDuration(after, "after"), act }));

  let hasStruck = false;
  for (const { atMs, act } of agenda.sort((a, b) => a.atMs - b.atMs)) {
    while (!(await production.runUntil(atMs))) {
      hasStruck = true;
      production.note(`Now comes ${event.name}`);
      await event.happen(production);
    }
    await act();
  }
  return hasStruck ? problems : [...problems, "The moment for the event never came"];
}
