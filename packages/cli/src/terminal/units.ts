/** Formats times for the output of commands. */

/** Formats a time in milliseconds since the epoch as RFC 3339, without fractional seconds. */
export function timeText(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '');
}
