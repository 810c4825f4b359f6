import { ignoreErrors } from "../../primitives/errors.ts";
import { describeFile } from "./file-owners.ts";

const maxFrames = 32;

/** Returns the path of the file that called into Kron, and then the app's other files between it and the handler. */
export function callingFiles(callee: (...args: never[]) => unknown): string[] {
  const paths: string[] = [];
  for (const site of ignoreErrors(() => captureCallSites(callee)) ?? []) {
    const { path, owner } = describeFile(site.getFileName() ?? "");
    // What's beyond is middleware, which is only on the stack until the handler's first `await`.
    if (owner === "kron" && paths.length > 0) break;

    const counts = owner === "app" || (owner === "dependency" && paths.length === 0);
    if (counts && !paths.includes(path)) paths.push(path);
  }
  return paths;
}

/** Returns the frames outside of `callee`. `util.getCallSites` leaves out the async ones. */
function captureCallSites(callee: (...args: never[]) => unknown): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.prepareStackTrace = (_, sites) => sites;
    Error.stackTraceLimit = maxFrames;
    const holder = { stack: [] };
    Error.captureStackTrace(holder, callee);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}
