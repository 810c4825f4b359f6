/** Per-dashboard settings in `localStorage`: the token, the theme, and muted errors. */

type Name = "token" | "theme" | "muted";

/** Fallback for browsers that block `localStorage`. These values last until the page is closed. */
const inMemory = new Map<Name, string>();

/** Returns the stored value, or an empty string if there is none. */
export function kept(name: Name): string {
  try {
    return localStorage.getItem(keyOf(name)) ?? "";
  } catch {
    return inMemory.get(name) ?? "";
  }
}

/** Stores `value`, or removes the entry if `value` is empty. */
export function keep(name: Name, value: string): void {
  try {
    if (value === "") localStorage.removeItem(keyOf(name));
    else localStorage.setItem(keyOf(name), value);
  } catch {
    inMemory.set(name, value);
  }
  // The browser fires this event only in other tabs.
  dispatchEvent(new Event("storage"));
}

const mutedMax = 200;

/** Returns the keys of the muted failure groups. */
export function mutedKeys(): readonly string[] {
  return kept("muted").split(" ").filter(Boolean).map(decodeURIComponent);
}

/** Mutes or unmutes a failure group. */
export function setMuted(key: string, isMuted: boolean): void {
  const keys = [...mutedKeys().filter((other) => other !== key), ...(isMuted ? [key] : [])];
  keep("muted", keys.slice(-mutedMax).map(encodeURIComponent).join(" "));
}

function keyOf(name: Name): string {
  return `kron ${name} ${location.pathname.replace(/\/$/, "")}`;
}
