/** Stubs for docs/guide/steps.md. `steps.integration.test.ts` checks the calls that its recipes make. */

import type { PageSetup } from "../page-setup.ts";

export const calls: string[] = [];

async function record(call: string): Promise<string> {
  calls.push(call);
  return call;
}

export const shop = {
  charge: (_orderId: string, _key: string): Promise<string> => record("charge"),
  refund: (_chargeId: string, _key: string): Promise<string> => record("refund"),
  cancelShipment: (_orderId: string): Promise<string> => record("cancel"),
  text: (_customerId: string, month: number): Promise<string> => record(`text ${month}`),
  /** Fails once, or always for the order "lost". */
  async ship(orderId: string, _key: string, _signal: AbortSignal): Promise<void> {
    const isFirst = !calls.includes("ship");
    await record("ship");
    if (isFirst || orderId === "lost") throw new Error("503");
  },
};

export const agent = {
  /** Asks for three tools, and then answers with their output. */
  async complete(messages: readonly { role: string; content: string }[]): Promise<{ content: string; tool?: string }> {
    await record("think");
    const outputs = messages.filter(({ role }) => role === "tool").map(({ content }) => content);
    return outputs.length < 3 ? { content: "", tool: `tool ${outputs.length + 1}` } : { content: outputs.join(", ") };
  },
  askReviewer: (_request: object): Promise<string> => record("ask"),
  runTool: (tool: string, _key: string): Promise<string> => record(tool),
};

const unanswered: string[] = [];

/** A message's text is its ID. */
export const inbox = {
  /** Called while a message is being answered. */
  onAnswer: async (_id: string): Promise<void> => undefined,
  add: async (_chatId: string, text: string): Promise<number> => unanswered.push(text),
  listUnanswered: async (_chatId: string): Promise<string[]> => [...unanswered],
  /** The idempotency key of each answer. */
  keys: [] as string[],
  async answer(id: string, key: string): Promise<void> {
    inbox.keys.push(key);
    await inbox.onAnswer(id);
    unanswered.splice(unanswered.indexOf(id), 1);
    await record(id);
  },
};

export const setup: PageSetup = {};
