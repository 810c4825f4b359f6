// A self-hosted bookmark app: a web and a worker process that share one volume, with no server besides them.
//
//   node examples/self-hosted/web.js &
//   node examples/self-hosted/worker.js &
//   curl -X POST 'localhost:3000/bookmarks?url=https://example.org/'
//   curl localhost:3000/bookmarks
//   curl localhost:3000/admin/queues
//   curl -X POST localhost:3000/admin/backups
//
// Everything is stored in DATA_DIR, which defaults to ./data. See docs/guide/self-hosted.md.

import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { kron } from "kron-scheduler";
import { db } from "./shared.js";

// Whichever process starts first opens Kron's directory. The other attaches, and takes over if the first one exits.
await kron.start({ attach: "auto", signals: true });

/** Saves a bookmark and the job that indexes it, both or neither. */
function saveBookmark(url) {
  const id = randomUUID();
  db.exec("BEGIN IMMEDIATE");
  try {
    db.prepare("INSERT INTO bookmarks (id, url) VALUES (?, ?)").run(id, url);
    db.prepare("INSERT INTO outbox VALUES (?, ?, ?)").run(`index:${id}`, "index", JSON.stringify({ id }));
    db.exec("COMMIT");
  } catch (error) {
    db.exec("ROLLBACK");
    throw error;
  }

  // If this is lost, the worker's timer finds the row within a minute.
  kron.enqueue("relay", null, { id: "relay:now", unique: "waiting" }).catch(console.error);
  return id;
}

// These let everyone in. Add your own auth check before you listen on a public address.
async function route(method, { pathname, searchParams }) {
  switch (`${method} ${pathname}`) {
    case "POST /bookmarks": {
      const url = searchParams.get("url") ?? "";
      return URL.canParse(url) ? [201, { id: saveBookmark(url) }] : [400, { error: "Expected a URL" }];
    }
    case "GET /bookmarks":
      return [200, db.prepare("SELECT * FROM bookmarks ORDER BY rowid").all()];
    case "GET /admin/queues": {
      const [queues, { issues }] = await Promise.all([kron.queues(), kron.health()]);
      const counts = queues.map(({ name, waiting, running, retrying, dead }) => ({
        name,
        waiting,
        running,
        retrying,
        dead,
      }));
      return [200, { counts, issues: issues.map(({ message }) => message) }];
    }
    case "POST /admin/backups": {
      const job = await kron.enqueue("backup");
      return [201, { path: await job.result() }];
    }
    default:
      return [404, { error: "Not found" }];
  }
}

const server = createServer(async (request, response) => {
  const send = ([status, body]) =>
    response.writeHead(status, { "content-type": "application/json" }).end(`${JSON.stringify(body)}\n`);

  try {
    send(await route(request.method, new URL(request.url, "http://localhost")));
  } catch (error) {
    send([500, { error: error.message }]);
  }
});

const port = Number(process.env.PORT ?? 3000);
server.listen(port, "127.0.0.1", () => console.log(`Listening on http://localhost:${port}`));
