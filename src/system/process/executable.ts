/**
 * Explains why Kron can't run its scripts with `process.execPath`, or returns undefined if it can. In Electron or a
 * single executable, that's the app itself, which would ignore the script and start a second copy.
 */
export function checkExecutable(): string | undefined {
  // A packaged app can disable ELECTRON_RUN_AS_NODE, and the only way to find out is to launch it.
  if ("electron" in process.versions) return "Kron can't start a Node.js process from Electron";

  // Bun and Deno may not have this module.
  const sea = process.getBuiltinModule("node:sea");
  return sea?.isSea() ? "Kron can't start a Node.js process from a single executable" : undefined;
}
