/** Kron for Python doesn't encode names in URLs, and writes each request in ten pieces, which can arrive in any grouping. */

import { deepEqual, match } from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { until } from "../../../scripts/harness/deadline.ts";
import { createHttpServer } from "../../../src/server/http/node-server.ts";
import { suite } from "../../support/suite.ts";

const test = suite("URL repair");

function piecesOf(name: string, contentLength = "0"): string[] {
  return [
    ...["GET", " ", `/v1/timers/${name}`, " HTTP/1.1\r\nHost: ", "kron", "\r\nAuthorization: Bearer ", "token"],
    ...["\r\nContent-Length: ", contentLength, "\r\nConnection: close\r\n\r\n"],
  ];
}

/** Sends each packet once the server has read the last. Returns the response, and the URLs that were handled. */
async function send(packets: readonly string[]): Promise<{ response: string; urls: string[] }> {
  const urls: string[] = [];
  const server = createHttpServer((request, response) => {
    urls.push(decodeURIComponent(request.url ?? ""));
    response.end();
  }, undefined);
  await once(server.listen(0, "127.0.0.1"), "listening");

  const client = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", noDelay: true });
  const responded = text(client);
  const [socket] = (await once(server, "connection")) as [Socket];
  try {
    let sentBytes = 0;
    for (const packet of packets) {
      if (socket.writableEnded) break;
      client.write(packet);
      sentBytes += Buffer.byteLength(packet);
      await until(() => socket.bytesRead === sentBytes, "the server has read the packet");
    }
    return { response: await responded, urls };
  } finally {
    socket.destroy();
    server.close();
  }
}

for (const name of ["Grüße", "weekly report"]) {
  test(`"${name}" is found however the request is split`, async () => {
    const pieces = piecesOf(name);
    const halves = pieces.map((_, at) => [pieces.slice(0, at).join(""), pieces.slice(at).join("")]);

    for (const packets of [pieces, ...halves]) deepEqual((await send(packets)).urls, [`/v1/timers/${name}`]);
  });
}

test("refuses a request that has a body, has another method, or never ends", async () => {
  const [, ...afterMethod] = piecesOf("Grüße");
  const endless = [...piecesOf("Grüße").slice(0, -1), "x".repeat(8_192)];

  for (const packets of [piecesOf("Grüße", "2"), ["POST", ...afterMethod], ["DELETE", ...afterMethod], endless]) {
    const { response, urls } = await send(packets);
    match(response, /^HTTP\/1\.1 400 /);
    deepEqual(urls, []);
  }
});

test.run();
