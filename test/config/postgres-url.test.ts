import { is, match, not, throws } from "uvu/assert";
import { parsePostgresUrl } from "../../src/config/postgres-url.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("PostgreSQL URLs");

test("refuses what the driver can't do, by name and without quoting the password", () => {
  for (const [rest, cause] of [
    ["a:5432,b:5432/app", "several hosts"],
    ["/app?host=a,b", "several hosts"],
    ["a/app?require_auth=scram-sha-256", "require_auth"],
    ["a/app?sslmode=verify-full&sslcrl=revoked.pem", "sslcrl"],
    ["a/app?gssencmode=require", "gssencmode"],
    ["a/app?channel_binding=required", "channel_binding"],
  ] as const) {
    throws(
      () => parsePostgresUrl("store", `postgres://ada:hunter2@${rest}`),
      (error: Error) => {
        match(error.message, cause);
        not.match(error.message, "hunter2");
        return isKronError(error, "KRON_OPTION_INVALID");
      },
    );
  }
});

test("leaves other URLs as they are", () => {
  for (const url of ["postgres://ada:a,b@db/app?gssencmode=disable", "postgresql:///app?options=-c%20search_path=a,b"])
    is(parsePostgresUrl("store", url), url);
});

test("sslrootcert=system verifies the certificate with the default CAs", () => {
  is(
    parsePostgresUrl("store", "postgres://db/app?sslmode=require&sslrootcert=system&kron_schema=jobs"),
    "postgres://db/app?kron_schema=jobs&sslmode=verify-full",
  );
});

test.run();
