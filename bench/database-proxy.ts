import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";

/** A proxy in front of PostgreSQL. */
export interface DatabaseProxy {
  url: string;
  /** Added to every response and notification. */
  delayMs: number;
  /** Requests that execute SQL. */
  statementCount: number;
}

/** Starts a proxy that lasts as long as this process. */
export async function startDatabaseProxy(databaseUrl: string): Promise<DatabaseProxy> {
  const url = new URL(databaseUrl);
  const target = { host: url.hostname, port: Number(url.port), noDelay: true };
  const proxy = { url: "", delayMs: 0, statementCount: 0 };
  const later = (action: () => void) => (proxy.delayMs === 0 ? action() : setTimeout(action, proxy.delayMs));

  const server = createServer({ noDelay: true }, (client) => {
    const database = connect(target);
    client.on("error", () => database.destroy()).pipe(database);
    client.on("data", (bytes: Buffer) => {
      // The driver sends a small statement in one write, which starts with a Query, Parse, or Bind message.
      if ("QPB".includes(bytes.toString("latin1", 0, 1))) proxy.statementCount += 1;
    });
    database.on("error", () => client.destroy());
    database.on("data", (bytes) => later(() => client.write(bytes)));
    database.on("end", () => later(() => client.end()));
  });

  await once(server.listen(0, "127.0.0.1"), "listening");
  url.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  proxy.url = url.href;
  return proxy;
}
