/** Emulates a small disk with a tmpfs. In its own namespace, it needs no root, and disappears with the process. */

export type Command = readonly [program: string, ...args: string[]];

/** Wraps `command` so that it finds an empty volume at `directory`. Requires Linux, with user namespaces. */
export function onSmallVolume(command: Command, directory: string, sizeMb: number): Command {
  const script = `mount -t tmpfs -o size=${sizeMb}m tmpfs "$0" && exec "$@"`;
  return ["unshare", "--map-root-user", "--mount", "sh", "-c", script, directory, ...command];
}
