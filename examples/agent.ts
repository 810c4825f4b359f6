/**
 * The shop's support agent. Each turn asks a model what to do, and then does it. The model is a script, so the demo needs no API
 * key, but the job is written as a real one would be.
 */

import type { Kron, RunContext } from "kron-scheduler";
import type { Work } from "./work.ts";

interface Ticket {
  readonly question: string;
}

interface Conversation {
  /** What the tools have returned so far. */
  readonly findings: readonly unknown[];
}

type Tool = keyof typeof tools;
type Reply = { readonly thought: string } & ({ readonly tools: readonly Tool[] } | { readonly answer: string });

const tools = {
  "look-up-order": { ms: 400, result: { order: 10_482, item: "Pour-over kettle", total: "€64.00", status: "shipped" } },
  "read-policy": { ms: 900, result: "Parcels that haven't moved for 7 days count as lost. Replace them for free." },
  "track-parcel": { ms: 1_600, result: { lastScan: "Leipzig hub", daysSinceScan: 9 } },
  "ship-replacement": { ms: 1_100, result: { order: 10_517, delivery: "Thursday" } },
};

/** What the model says, by how many tool results it has seen. */
const script: Readonly<Record<number, Reply>> = {
  0: { thought: "I need the order, and our policy on late parcels.", tools: ["look-up-order", "read-policy"] },
  2: { thought: "It has shipped, so the carrier should know where it is.", tools: ["track-parcel"] },
  3: { thought: "No scan for 9 days, so the policy counts it as lost. I'll replace it.", tools: ["ship-replacement"] },
  4: {
    thought: "The replacement is on its way, so I can answer.",
    answer: "Sorry, your kettle was lost in Leipzig. A free replacement arrives on Thursday.",
  },
};

export function defineAgent(kron: Kron, work: Work): void {
  const options = { keepStepResults: true, retry: { maxAttempts: 3, base: "5s" } } as const;
  kron.task("support-agent", options, async (context: RunContext<Ticket, Conversation>) => {
    const { cursor: { findings } = { findings: [] }, step, waitFor, nextRound, attempt, signal } = context;

    const reply = await step("ask-model", async () => {
      await work(1_500 + 500 * findings.length, signal);
      return script[findings.length] as Reply;
    });
    if ("answer" in reply) {
      await step("send-answer", () => work(300, signal).then(() => reply.answer));
      return "answered a ticket";
    }

    // A replacement costs money, so a person can say no. If nobody does in time, it goes ahead.
    const isVetoed = reply.tools.includes("ship-replacement") && (await waitFor("veto", { timeout: "30s" }));
    if (isVetoed) return "handed a ticket to a person";

    const useTool = (name: Tool) =>
      step(name, async () => {
        await work(tools[name].ms, signal);
        if (name === "track-parcel" && attempt === 1) throw new Error("The carrier's API responded with 429");
        return tools[name].result;
      });
    return nextRound({ findings: [...findings, ...(await Promise.all(reply.tools.map(useTool)))] });
  });
}
