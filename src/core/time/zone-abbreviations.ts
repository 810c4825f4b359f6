import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";

/**
 * The abbreviations that `Intl` accepts, with what people usually mean by them. It takes BST for Bangladesh and AST for
 * Alaska, and keeps EST and MST on winter time all year.
 */
const usualMeanings: Readonly<Record<string, string>> = {
  ACT: "Australia/Darwin",
  AET: "Australia/Sydney",
  AGT: "America/Argentina/Buenos_Aires",
  ART: "America/Argentina/Buenos_Aires",
  AST: "America/Halifax",
  BET: "America/Sao_Paulo",
  BST: "Europe/London",
  CAT: "Africa/Maputo",
  CNT: "America/St_Johns",
  CST: "America/Chicago",
  CTT: "Asia/Shanghai",
  EAT: "Africa/Nairobi",
  ECT: "America/Guayaquil",
  EST: "America/New_York",
  IET: "America/Indiana/Indianapolis",
  IST: "Asia/Kolkata",
  JST: "Asia/Tokyo",
  MIT: "Pacific/Marquesas",
  MST: "America/Denver",
  NET: "Asia/Yerevan",
  NST: "America/St_Johns",
  PLT: "Asia/Karachi",
  PNT: "America/Phoenix",
  PRT: "America/Puerto_Rico",
  PST: "America/Los_Angeles",
  SST: "Pacific/Pago_Pago",
  VST: "Asia/Ho_Chi_Minh",
};

/** Throws `KRON_ZONE_INVALID` for an abbreviation in new input. A stored schedule keeps the zone that it has. */
export function rejectZoneAbbreviation(name: string, label = "timezone"): void {
  const meaning = usualMeanings[name.toUpperCase()];
  if (meaning === undefined) return;

  const message = `Expected ${label} to be an IANA time zone, got the abbreviation ${quote(name)}`;
  throw new KronError("KRON_ZONE_INVALID", message, {
    hint: `An abbreviation can mean several places, or only part of the year. Did you mean ${quote(meaning)}?`,
    details: { zone: name },
  });
}
