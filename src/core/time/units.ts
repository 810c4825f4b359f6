/** Time units in milliseconds. */

/** One minute. */
export const minuteMs = 60_000;
/** One hour. */
export const hourMs = 60 * minuteMs;
/** Always 24 hours, regardless of daylight saving time. */
export const dayMs = 24 * hourMs;
