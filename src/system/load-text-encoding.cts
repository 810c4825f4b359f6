/** Loads the WHATWG Encoding API on first use, since most processes read no text. Decoding is synchronous. */

export interface Decoder {
  decode(bytes?: Uint8Array, options?: { readonly stream: boolean }): string;
}

interface TextEncoding {
  readonly TextDecoder: new (encoding: string, options: { readonly fatal: boolean }) => Decoder;
  readonly getBOMEncoding: (bytes: Uint8Array) => string | null;
}

declare const require: (name: "@exodus/bytes/encoding-lite.js") => TextEncoding;
declare const exports: { loadTextEncoding: () => TextEncoding };

export declare function loadTextEncoding(): TextEncoding;

let loaded: TextEncoding | undefined;

exports.loadTextEncoding = () => {
  loaded ??= require("@exodus/bytes/encoding-lite.js");
  return loaded;
};
