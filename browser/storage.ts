/** What the browser remembers for this dashboard: the token, the theme, and muted errors. */

type Name = "token" | "theme" | "muted";

/** Some browsers refuse their storage. Then values last as long as the page. */
const inMemory = new Map<Name, string>();

/** The value of `name`; empty if there is none. */
export function kept(name: Name): string {
  try {
    return localStorage.getItem(keyOf(name)) ?? "";
  } catch {
    return inMemory.get(name) ?? "";
  }
}

/** Remembers `value`, or forgets `name` if it is empty. */
export function keep(name: Name, value: string): void {
  try {
    if (value === "") localStorage.removeItem(keyOf(name));
    else localStorage.setItem(keyOf(name), value);
  } catch {
    inMemory.set(name, value);
  }
  // The browser sends this event only to other tabs.
  dispatchEvent(new Event("storage"));
}

const mutedMax = 200;

/** The keys of the failure groups that are muted. */
export function mutedKeys(): readonly string[] {
  return kept("muted").split(" ").filter(Boolean).map(decodeURIComponent);
}

/** Mutes a failure group, or ends that. */
export function setMuted(key: string, isMuted: boolean): void {
  const keys = [...mutedKeys().filter((other) => other !== key), ...(isMuted ? [key] : [])];
  keep("muted", keys.slice(-mutedMax).map(encodeURIComponent).join(" "));
}

function keyOf(name: Name): string {
  return `kron ${name} ${location.pathname.replace(/\/$/, "")}`;
}
