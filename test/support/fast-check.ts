/** fast-check, seeded like every other random test. */

import fc from "fast-check";
import { seedFromEnvironment } from "./seeded.ts";

fc.configureGlobal({ seed: seedFromEnvironment() });

export { fc };
