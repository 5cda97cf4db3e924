/** Timestamps in Kubernetes' format: RFC 3339 in UTC. */

/** With whole seconds, as in nearly all fields: `2026-01-02T15:04:05Z`. @param wallMs milliseconds since the epoch. */
export function timestamp(wallMs: number): string {
  const second = Math.floor(wallMs / 1_000);
  if (second !== last.second) last = { second, text: new Date(wallMs).toISOString().replace(/\.\d+Z$/u, 'Z') };
  return last.text;
}

/** Most calls ask for the current second, several times per write. */
let last = { second: Number.NaN, text: '' };

/**
 * With microseconds, as in Leases and Events: `2026-01-02T15:04:05.123000Z`.
 * @param wallMs milliseconds since the epoch.
 */
export function microTimestamp(wallMs: number): string {
  return new Date(wallMs).toISOString().replace('Z', '000Z');
}

/** The date: `2026-01-02`. @param wallMs milliseconds since the epoch. */
export function formatDate(wallMs: number): string {
  return new Date(wallMs).toISOString().slice(0, 10);
}
