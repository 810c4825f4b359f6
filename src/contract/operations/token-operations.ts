/** The operations on access tokens. */

import { type LoggedToken, maxTokens, type Token } from "../../core/state/tokens.ts";
import { array, integer, object, optional, string, typed } from "../schemas/schema.ts";
import { changeInput } from "./fields.ts";
import { change, type Operations, read, serverAdmin } from "./operation.ts";

/** A century, which keeps the resulting expiry within the range of a timestamp. */
export const maxKeepOldMs = 36_500 * 86_400_000;
const loggedToken = typed<LoggedToken>("`[name, digest, role, tenant, notBeforeMs, expiresAtMs, invoke?]`");

export const tokenOperations = {
  "token.list": {
    ...read,
    ...serverAdmin,
    summary: "List access tokens",
    input: object({}),
    output: typed<readonly Omit<Token, "digest">[]>("`[{ name, role, tenant, notBeforeMs, expiresAtMs, invoke? }]`"),
  },
  "token.create": {
    ...change,
    ...serverAdmin,
    summary: "Create an access token from the digest of its secret",
    input: changeInput({
      token: loggedToken,
      keepOldMs: optional(
        integer("Rotate the token with this name, keeping the old one valid for this long", 0, maxKeepOldMs),
      ),
    }),
    output: typed<{ readonly isFirst: boolean }>("`{ isFirst }`, which is true if this disabled the cluster token"),
  },
  "token.revoke": {
    ...change,
    ...serverAdmin,
    summary: "Revoke every access token with this name",
    input: changeInput({ name: string() }),
    output: typed<{ readonly changedCount: number }>("`{ changedCount }`, which is 0 if there's no such token"),
  },
  "token.import": {
    ...change,
    ...serverAdmin,
    summary: "Set the initial access tokens, unless any token has ever been created",
    input: changeInput({ tokens: array(loggedToken, "As in `token.create`", maxTokens) }),
    output: typed<{ readonly isImported: boolean }>(
      "`{ isImported }`, which is true if the stored tokens now match these",
    ),
  },
} as const satisfies Operations;
