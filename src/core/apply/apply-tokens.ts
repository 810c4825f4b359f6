/**
 * The part of `apply` that changes access tokens. It replaces `state.tokens` rather than mutating it, so readers can
 * cache by identity.
 */

import { fieldsOf, Kind, type RecordOf, type TokenCreated } from "../model/record.ts";
import type { State } from "../state/state.ts";
import { fromLoggedToken, maxTokens, type Token, tokenStateOf } from "../state/tokens.ts";
import { type Accepted, type Rejection, rejected } from "./applied.ts";

/** Applies one token record. A rejected record leaves the state unchanged. */
export function applyToken(
  state: State,
  atMs: number,
  record: RecordOf<"TOKEN_CREATED" | "TOKEN_REVOKED" | "TOKENS_IMPORTED">,
): Accepted | Rejection {
  if (record[0] === Kind.TOKEN_CREATED) return create(state, atMs, record);
  if (record[0] === Kind.TOKENS_IMPORTED) {
    // Otherwise an old file on one node could bring revoked tokens back.
    if (state.tokens !== undefined) return rejected("KRON_CONFLICT", "the log already has tokens");
    const { tokens } = fieldsOf(record);
    return replace(state, tokens.map(fromLoggedToken));
  }

  const { name } = fieldsOf(record);
  const remaining = state.tokens?.filter((token) => token.name !== name);
  if (remaining === undefined || remaining.length === state.tokens?.length)
    return rejected("KRON_CONFLICT", "there's no token with this name");
  return replace(state, remaining);
}

function create(state: State, atMs: number, record: TokenCreated): Accepted | Rejection {
  const { token: logged, keepOldMs } = fieldsOf(record);
  const { tokens = [] } = state;
  const created = fromLoggedToken(logged);
  // The request is being repeated because its response was lost.
  if (tokens.some(({ name, digest }) => name === created.name && digest === created.digest))
    return { kind: "accepted" };

  const isSuperseded = (token: Token): boolean =>
    token.name === created.name && tokenStateOf(token, atMs) !== "expired";
  if (keepOldMs === undefined && tokens.some(isSuperseded))
    return rejected("KRON_CONFLICT", "a token with this name already exists");

  const endMs = atMs + (keepOldMs ?? 0);
  const others = tokens.flatMap((token) => {
    if (isSuperseded(token)) return [{ ...token, expiresAtMs: Math.min(token.expiresAtMs ?? endMs, endMs) }];
    // Drop the name's expired tokens, so that regular rotation never reaches the limit.
    return token.name === created.name ? [] : [token];
  });
  return replace(state, [...others, created]);
}

function replace(state: State, tokens: readonly Token[]): Accepted | Rejection {
  if (tokens.length > maxTokens) return rejected("KRON_LIMIT_REACHED", "the token limit has been reached");
  state.tokens = tokens;
  return { kind: "accepted" };
}
