/** Parses a PostgreSQL URL, which people write for libpq, into one that means the same to the `pg` driver. */

import { optionError, parseChoice } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";

/** libpq's parameters that restrict which server it talks to. The driver would ignore them, and connect anyway. */
const unsupportedParameters: readonly { readonly name: string; readonly value?: string }[] = [
  { name: "gssencmode", value: "require" },
  { name: "hostaddr" },
  { name: "require_auth" },
  { name: "requirepeer" },
  { name: "sslcrl" },
  { name: "sslcrldir" },
];

/** Throws `KRON_OPTION_INVALID`, whose message never quotes the URL, since it may contain a password. */
export function parsePostgresUrl(option: string, url: unknown): string {
  // Undefined is an error too. Otherwise, every machine would run all timers from its own files.
  if (typeof url !== "string" || !/^postgres(ql)?:\/\//.test(url)) throw notPostgresError(option, url);

  const parameters = urlParametersOf(url);
  const hosts = parameters.get("host") ?? /^\w+:\/\/(?:[^/?#]*@)?([^/?#]*)/.exec(url)?.[1];
  if (hosts?.includes(",")) {
    const hint = "Use one address that always leads to the primary, such as a proxy or a DNS name";
    throw optionError(option, `The URL in ${option} has several hosts, which the pg driver doesn't support`, hint);
  }

  for (const { name, value } of unsupportedParameters) {
    if (!parameters.has(name, value)) continue;
    const message = `The URL in ${option} has ${name}, which the pg driver doesn't support`;
    throw optionError(option, message, "Remove it. To check the server's identity, use sslmode=verify-full");
  }

  // Otherwise a misspelled `require` would turn it off.
  parseChoice(parameters.get("channel_binding") ?? "prefer", "channel_binding", ["disable", "prefer", "require"]);

  return parameters.get("sslrootcert") === "system" ? withDefaultCertificates(url) : url;
}

/** Returns no parameters for a pool. `URL` can't parse every connection string, such as one without a host. */
export function urlParametersOf(connection: unknown): URLSearchParams {
  return new URLSearchParams(typeof connection === "string" ? /\?([^#]*)/.exec(connection)?.[1] : undefined);
}

/** `sslrootcert=system` means full verification with the default CAs. The driver would look for a file of that name. */
function withDefaultCertificates(url: string): string {
  const [address, query = ""] = url.split(/[?#]/);
  const others = query.split("&").filter((parameter) => !/^(sslrootcert|sslmode)=/.test(parameter));
  return `${address}?${[...others, "sslmode=verify-full"].join("&")}`;
}

function notPostgresError(option: string, url: unknown): Error {
  const got = typeof url === "string" ? "a string with a different scheme" : describe(url);
  const hint = String(url).startsWith("prisma")
    ? "This URL only works with Prisma. Use the direct one, such as postgres://user:password@host/database"
    : `Use ${option}: process.env.DATABASE_URL, with a value such as postgres://user:password@host/database`;
  return optionError(option, `Expected ${option} to be a PostgreSQL URL, got ${got}`, hint);
}
