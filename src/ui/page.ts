/** The dashboard's HTML page and static assets. They contain no data, so they're served without authentication. */

import { createHash } from "node:crypto";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { icon, script, style } from "./assets.js";

/**
 * Sent with every response. The page can't load third-party resources, run inline scripts, inject HTML from strings, or
 * be framed.
 */
export const securityHeaders = {
  "content-security-policy": [
    ...["default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'"],
    ...["base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"],
  ].join("; "),
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "same-origin",
  "x-content-type-options": "nosniff",
} as const;

const page = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<meta name="robots" content="noindex">
<title>Kron</title>
<link rel="icon" href="?file=kron.svg">
<link rel="stylesheet" href="?file=kron.css">
<script type="module" src="?file=kron.js"></script>
</head>
<body><div id="app"></div><noscript>The Kron dashboard requires JavaScript.</noscript></body>
</html>
`;

interface Asset {
  readonly type: string;
  /** Shared by all responses. Node would copy a string for each client that is slow to read it. */
  readonly bytes: Buffer;
  /** The ETag and gzipped body are computed on first use. */
  etag?: string;
  gzipped?: Promise<Uint8Array>;
}

const files = new Map<string | null, Asset>([
  [null, { type: "text/html", bytes: Buffer.from(page) }],
  ["kron.js", { type: "text/javascript", bytes: Buffer.from(script) }],
  ["kron.css", { type: "text/css", bytes: Buffer.from(style) }],
  ["kron.svg", { type: "image/svg+xml", bytes: Buffer.from(icon) }],
]);

/** Returns the response for the asset `name`, or for the HTML page if `name` is null. */
export async function serveAsset(
  name: string | null,
  { header }: { header(name: string): string | undefined },
): Promise<{
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array;
}> {
  const file = files.get(name);
  if (file === undefined) return { status: 404, headers: securityHeaders, body: "" };

  file.etag ??= `W/"${createHash("sha256").update(file.bytes).digest("base64url").slice(0, 22)}"`;
  const caching = { "cache-control": "no-cache", etag: file.etag, vary: "accept-encoding" };
  const headers = { ...securityHeaders, ...caching, "content-type": `${file.type}; charset=utf-8` };
  if (header("if-none-match") === file.etag) return { status: 304, headers, body: "" };
  if (!/\bgzip\b/.test(header("accept-encoding") ?? "")) return { status: 200, headers, body: file.bytes };

  file.gzipped ??= promisify(gzip)(file.bytes);
  return { status: 200, headers: { ...headers, "content-encoding": "gzip" }, body: await file.gzipped };
}
