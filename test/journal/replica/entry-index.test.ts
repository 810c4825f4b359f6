import { equal, is } from "uvu/assert";
import { FRAME_KIND } from "../../../src/journal/format/frame.ts";
import { EntryIndex } from "../../../src/journal/replica/entry-index.ts";
import { suite } from "../../support/suite.ts";

const test = suite("entry-index");

test("linkToSnapshot() adopts a snapshot's term if the entries directly follow it", () => {
  const empty = new EntryIndex();
  is(empty.firstIndex, 1);
  empty.linkToSnapshot({ index: 9, term: 2 });
  equal([empty.firstIndex, empty.lastIndex, empty.term(9), empty.term(0)], [10, 9, 2, 0]);
  const index = new EntryIndex();
  index.add("kron.aof", 512, { seq: 5, term: 2, kind: FRAME_KIND.entry });
  index.linkToSnapshot({ index: 7, term: 2 });
  is(index.firstIndex, 6, "the term before entry 5 is not known");
  index.linkToSnapshot({ index: 4, term: 1 });
  equal([index.firstIndex, index.term(4)], [5, 1]);
});

test("truncate() removes later entries and membership changes", () => {
  const index = new EntryIndex();
  index.add("kron.aof", 512, { seq: 5, term: 2, kind: FRAME_KIND.membership });
  index.add("kron.aof", 1024, { seq: 6, term: 2, kind: FRAME_KIND.membership });
  index.truncate(5);
  equal([index.memberships, index.lastIndex], [[5], 5]);
  index.truncate(4);
  equal([index.memberships, index.lastIndex, index.firstIndex], [[], 4, 5]);
});

test.run();
