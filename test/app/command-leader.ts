/**
 * A leader whose command runs until it's killed: `node command-leader.js <directory> <file>`. The command writes its
 * own PID and its child's to the file.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";

const [dataDir, file = ""] = process.argv.slice(2);
const kron = new Kron({ dataDir, logger: quiet });
await kron.start();
// The second attempt, under the next leader, exits immediately.
const script = `[ "$KRON_ATTEMPT" = 1 ] || exit 0; trap '' TERM; echo working; sleep 300 & echo "$$ $!" > "${file}"; wait`;
await kron.schedule("t", { after: 0, command: script, shell: true, retry: { base: 1 } });
