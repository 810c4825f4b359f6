import { EventEmitter } from "node:events";
import { equal, is } from "uvu/assert";
import { honorChannelBinding } from "../../src/postgres/channel-binding.ts";
import { suite } from "../support/suite.ts";

const test = suite("channel binding");

test("a copy of a pool doesn't wrap its client again", () => {
  class Client {}
  const pool = { options: { connectionString: "postgres://db/app?channel_binding=require" }, Client };
  honorChannelBinding(pool);
  const copy = { ...pool };
  honorChannelBinding(copy);

  is(Object.getPrototypeOf(copy.Client), Client);
});

/** Whether a login is refused although the server offers to bind it. An older driver ignores the option. */
function isRefused(connectionString: string, { isDriverOld = false } = {}): boolean {
  let isDestroyed = false;
  class Client {
    readonly connection = Object.assign(new EventEmitter(), { stream: { destroy: () => (isDestroyed = true) } });
    readonly enableChannelBinding: boolean | undefined;

    constructor(options: { readonly enableChannelBinding?: boolean }) {
      this.enableChannelBinding = isDriverOld ? undefined : options.enableChannelBinding;
    }
  }

  const pool = { options: { connectionString }, Client };
  honorChannelBinding(pool);
  const { connection } = new pool.Client({});
  connection.on("error", () => undefined).emit("authenticationSASL", { mechanisms: ["SCRAM-SHA-256-PLUS"] });
  return isDestroyed;
}

test("refuses to log in with a driver that can't bind", () => {
  const url = "postgres://db/app?channel_binding=require";
  equal([isRefused(url), isRefused(url, { isDriverOld: true })], [false, true]);
});

test("PGCHANNELBINDING applies unless the URL has the setting", () => {
  process.env.PGCHANNELBINDING = "require";
  try {
    const urls = ["postgres://db/app", "postgres://db/app?channel_binding=disable"];
    equal(
      urls.map((url) => isRefused(url, { isDriverOld: true })),
      [true, false],
    );
  } finally {
    delete process.env.PGCHANNELBINDING;
  }
});

test.run();
