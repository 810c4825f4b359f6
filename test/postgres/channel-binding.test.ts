import { is } from "uvu/assert";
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

test.run();
