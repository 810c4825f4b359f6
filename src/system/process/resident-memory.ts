let lastBytes = 0;

/**
 * Returns the resident set size in bytes. On Linux, reading it needs a file descriptor; without one, returns the last
 * reading or 0.
 */
export function readRssBytes(): number {
  try {
    lastBytes = process.memoryUsage.rss();
  } catch {
    // Timers call this, so an error would crash the process.
  }
  return lastBytes;
}
