import type { NextConfig } from "next";

// Kron starts threads from its own files, so keep it out of the bundle.
export default { serverExternalPackages: ["kron-scheduler"] } satisfies NextConfig;
