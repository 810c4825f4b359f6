/** The build of msgpackr's decoder that exports `setExtractor`. It ships without types. */
declare module "msgpackr/unpack-no-eval" {
  export { Unpackr } from "msgpackr/unpack";
  export function setExtractor(extract: (start: number, end: number, buffer: ArrayBufferLike) => string[]): void;
}
