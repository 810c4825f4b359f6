/** Implements the operations on access tokens. Callers generate the secrets, so these operations only see digests. */

import type { tokenOperations } from "../../contract/operations/token-operations.ts";
import type { InputOf, OutputOf } from "../../contract/operations.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { Kind } from "../../core/model/record.ts";
import { isLoggedToken } from "../../core/model/record-shape.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { type LoggedToken, maxTokens, toLoggedToken } from "../../core/state/tokens.ts";
import { isEqualData } from "../../core/values/plain-data.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Handlers } from "../shared/handler-table.ts";
import type { QueryContext } from "../shared/query-context.ts";

export const tokenHandlers: Handlers<typeof tokenOperations> = {
  "token.list": listTokens,
  "token.create": createToken,
  "token.revoke": revokeToken,
  "token.import": importTokens,
};

/** Lists the tokens, oldest first. */
function listTokens({ engine }: QueryContext): OutputOf<"token.list"> {
  return (engine.state.tokens ?? []).map(({ digest: _, ...token }) => token);
}

/**
 * Creates a token. Rejects with `KRON_CONFLICT` if its name is taken and `keepOldMs` isn't set, or with
 * `KRON_LIMIT_REACHED`.
 */
async function createToken(
  { engine, call }: QueryContext,
  { token, keepOldMs }: InputOf<"token.create">,
): Promise<OutputOf<"token.create">> {
  validateToken(token);
  engine.requireWritable();

  const isFirst = engine.state.tokens === undefined;
  const outcome = await engine.logWriter.submit(
    keepOldMs === undefined ? [Kind.TOKEN_CREATED, token] : [Kind.TOKEN_CREATED, token, keepOldMs],
    undefined,
    call?.receipt({ isFirst }),
  );
  if (outcome.kind !== "rejected") return { isFirst };

  if (outcome.code === "KRON_LIMIT_REACHED")
    throw new KronError(outcome.code, `Too many tokens (limit: ${maxTokens})`, { hint: "Revoke the expired ones" });
  const [name] = token;
  throw new KronError(outcome.code, `A token named ${quote(name)} already exists`, {
    hint: "Revoke it first, or rotate it with --keep-old 1h, which keeps the old token valid for an hour",
  });
}

/** Revokes every token with the given name. */
async function revokeToken(
  { engine, call }: QueryContext,
  { name }: InputOf<"token.revoke">,
): Promise<OutputOf<"token.revoke">> {
  engine.requireWritable();
  const changedCount = engine.state.tokens?.filter((token) => token.name === name).length ?? 0;
  if (changedCount > 0)
    await engine.logWriter.submit([Kind.TOKEN_REVOKED, name], undefined, call?.receipt({ changedCount }));
  return { changedCount };
}

/**
 * Sets the initial tokens. Importing the same ones again counts as a success, since every node may have a copy of the
 * file.
 */
async function importTokens(
  { engine, call }: QueryContext,
  { tokens }: InputOf<"token.import">,
): Promise<OutputOf<"token.import">> {
  for (const token of tokens) validateToken(token);
  engine.requireWritable();

  if (engine.state.tokens === undefined)
    await engine.logWriter.submit(
      [Kind.TOKENS_IMPORTED, tokens],
      roughBytes(tokens),
      call?.receipt({ isImported: true }),
    );
  return { isImported: isEqualData(engine.state.tokens?.map(toLoggedToken), tokens) };
}

function validateToken(token: LoggedToken): void {
  if (!isLoggedToken(token))
    throw optionError(
      "token",
      "Expected a token to be [name, digest, role, tenant, notBeforeMs, expiresAtMs, invoke?]",
    );
}
