/**
 * Each operation's HTTP request and response. The server, the client and the OpenAPI document all use this table.
 *
 * Routes are derived from the operations table. `forms` overrides the ones whose shape differs from the socket's: lists, worker routes, and
 * routes that Kron for Python clients depend on.
 */

import { KronError } from "../../primitives/errors.ts";
import { jsonSchemaOf, toJson } from "./json-codec.ts";
import {
  type InputOf,
  type MethodName,
  type Operation,
  type OperationName,
  type OutputOf,
  operations,
} from "./operations.ts";
import { runForms } from "./run-schemas.ts";
import {
  choice,
  flag,
  type JsonSchema,
  type ObjectSchema,
  type Schema,
  text,
  type ValueOf,
  without,
} from "./schema.ts";
import { serverForms } from "./server-schemas.ts";
import { timerForms } from "./timer-schemas.ts";

/** A route's request and response schemas. */
interface Form {
  /** The name in the OpenAPI document and in metrics. Defaults to `pauseTimer` for `timer.pause`, and so on. */
  readonly id?: string;
  /** The name in the audit log, if it differs from the operation name. Audit logs use Kron for Python's names. */
  readonly action?: string;
  /** Excludes `tenantId`, `consistency` and `forward`, which `querySchema` adds. */
  readonly query?: ObjectSchema<object>;
  readonly body?: ObjectSchema<object>;
  readonly answer?: Schema<unknown>;
  /** The response's media type, if it isn't JSON. */
  readonly mediaType?: "text/plain; version=0.0.4; charset=utf-8" | "text/event-stream";
}

const forms = { ...timerForms, ...runForms, ...serverForms } as const satisfies Partial<Record<HttpName, Form>>;

/** An operation's HTTP route. */
export interface Route extends Operation, Form {
  readonly id: string;
  readonly action: string;
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** Parameters are written as `:name`. */
  readonly path: string;
  readonly answer: Schema<unknown>;
}

/** The operations that have a route. */
export type HttpName = {
  [Name in OperationName]: (typeof operations)[Name] extends { readonly http: string } ? Name : never;
}[OperationName];

type FormOf<Name extends HttpName> = Name extends keyof typeof forms ? (typeof forms)[Name] : object;
type PathOf<Name extends HttpName> = (typeof operations)[Name]["http"] extends `${string} ${infer Path}` ? Path : never;
type ParamsOf<Path extends string> = Path extends `${string}:${infer Name}/${infer Rest}`
  ? { readonly [Key in ParamName<Name>]: string } & ParamsOf<`/${Rest}`>
  : Path extends `${string}:${infer Name}`
    ? { readonly [Key in ParamName<Name>]: string }
    : object;
type ParamName<Name extends string> = Name extends "run_id" ? "runId" : "id";
type Part<F, Key extends string> = F extends { readonly [K in Key]: infer S } ? ValueOf<S> : object;

/** A route's input type, combining its path, query and body parameters. */
export type RouteInput<Name extends HttpName> =
  FormOf<Name> extends { readonly answer: unknown }
    ? ParamsOf<PathOf<Name>> & Part<FormOf<Name>, "query"> & Part<FormOf<Name>, "body">
    : Name extends MethodName
      ? InputOf<Name>
      : never;

/** A route's response type. */
export type RouteOutput<Name extends HttpName> =
  FormOf<Name> extends { readonly answer: infer S } ? ValueOf<S> : Name extends MethodName ? OutputOf<Name> : never;

/** Every route, by operation name. */
export const routes: { readonly [Name in HttpName]: Route } = Object.fromEntries(
  Object.entries<Operation>(operations).flatMap(([name, operation]) => {
    const { http, input, output = text() } = operation;
    if (http === undefined) return [];
    const [method, path] = http.split(" ") as [Route["method"], string];
    const [noun = "", verb] = name.split(".");
    const id = `${verb}${noun.charAt(0).toUpperCase()}${noun.slice(1)}`;
    const form: Form = forms[name as keyof typeof forms] ?? {};
    const own = { ...operation, method, path, id, action: name };
    if (form.answer !== undefined) return [[name, { ...own, ...form }]];
    // These come from the path or the token.
    const asked = input === undefined ? undefined : without(input, "id", "runId", "tenant", "targets");
    const hasMembers = asked !== undefined && Object.keys(asked.json.properties).length > 0;
    const given = hasMembers && (method === "DELETE" || method === "GET" ? { query: asked } : { body: asked });
    return [[name, { ...own, ...given, answer: output, ...form }]];
  }),
) as { [Name in HttpName]: Route };

/** Maps a path parameter to its input property. */
export function paramName(name: string): "id" | "runId" {
  return name === "run_id" ? "runId" : "id";
}

/** An HTTP request, ready to send. */
export interface RouteRequest {
  readonly method: Route["method"];
  /** URL-encoded, including the query string. */
  readonly path: string;
  readonly body: unknown;
}

/**
 * Builds the HTTP request for an operation, optionally on behalf of `tenant`. Unknown properties of `input` are sent too, so that the
 * server rejects them. Throws `KRON_ID_INVALID` if an ID isn't well-formed Unicode.
 */
export function requestOf<Name extends HttpName>(name: Name, input: RouteInput<Name>, tenant?: string): RouteRequest {
  const { method, path, query, body } = routes[name];
  const left = new Map(Object.entries(input));
  const filled = path.replace(/:(\w+)/g, (_, param: string) => {
    const id = left.get(paramName(param));
    left.delete(paramName(param));
    return encodedId(String(id));
  });
  const take = (schema: ObjectSchema<object> | undefined): object => {
    if (schema === undefined) return {};
    for (const member of Object.keys(schema.json.properties)) left.delete(member);
    return toJson(schema, input) as object;
  };
  const parameters = new URLSearchParams();
  for (const [member, value] of Object.entries(take(query))) {
    for (const item of [value].flat()) parameters.append(member, String(item));
  }
  if (tenant !== undefined) parameters.set("tenant_id", tenant);
  const sent = { ...take(body), ...Object.fromEntries(left) };
  return {
    method,
    path: parameters.size === 0 ? filled : `${filled}?${parameters}`,
    body: Object.keys(sent).length === 0 ? undefined : sent,
  };
}

function encodedId(id: string): string {
  try {
    return encodeURIComponent(id);
  } catch (cause) {
    throw new KronError("KRON_ID_INVALID", "IDs must be well-formed Unicode", { cause });
  }
}

const tenantInQuery = text("The tenant to act on behalf of. A tenant-scoped token can only specify its own", {
  max: 200,
});

const consistency = choice(
  ["linearizable", "stale"],
  "`linearizable` (default) reflects every change that any node has already acknowledged. `stale` reads this node's local state",
);

const forward = flag("Forward the request to the leader if this node is a follower");

/** Returns the JSON schema for a route's full query string. */
export function querySchema({ query, isFresh, byLeader }: Route): JsonSchema {
  return {
    type: "object",
    properties: {
      ...(query !== undefined && (jsonSchemaOf(query.json).properties as JsonSchema)),
      tenant_id: tenantInQuery.json,
      ...(isFresh && { consistency: consistency.json }),
      ...(byLeader && { forward: forward.json }),
    },
    additionalProperties: false,
  };
}
