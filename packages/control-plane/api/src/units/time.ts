/** Formats timestamps as Kubernetes does: RFC 3339 in UTC. */

/**
 * Formats a time with second precision, as nearly all API fields use: `2026-01-02T15:04:05Z`.
 * @param wallMs milliseconds since the epoch.
 */
export function timestamp(wallMs: number): string {
  const second = Math.floor(wallMs / 1_000);
  if (second !== last.second) last = { second, text: new Date(wallMs).toISOString().replace(/\.\d+Z$/u, 'Z') };
  return last.text;
}

/** Cache of the last result of `timestamp`, which is called several times per write, usually for the current second. */
let last = { second: Number.NaN, text: '' };

/**
 * Formats a time with microsecond precision, as Leases and Events use: `2026-01-02T15:04:05.123000Z`.
 * @param wallMs milliseconds since the epoch.
 */
export function microTimestamp(wallMs: number): string {
  return new Date(wallMs).toISOString().replace('Z', '000Z');
}

/**
 * Formats a time as a date in UTC: `2026-01-02`.
 * @param wallMs milliseconds since the epoch.
 */
export function formatDate(wallMs: number): string {
  return new Date(wallMs).toISOString().slice(0, 10);
}
