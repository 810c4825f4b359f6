import { isKronError, type Kron } from "./shipped.ts";

/** Starts an instance as the production guide does, so that it attaches if it has to, and can take over later. */
export async function startSharing(kron: Pick<Kron, "start">, signals = false): Promise<void> {
  await kron.start({ signals }).catch((error: unknown) => {
    if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
    return kron.start({ attach: true, signals });
  });
}
