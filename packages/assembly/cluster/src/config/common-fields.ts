/**
 * Defines the schemas of the fields that the local cluster config and the machine config have in common. Each kind of
 * config supplies its own defaults.
 */
import { type Report, type Schema, integer, list, text } from '@flotilla/base/schema';

export const apiServerFlagList: Schema<readonly string[]> = list(
  text(/^--[a-z][a-z0-9-]*(=.*)?$/, 'a flag such as --audit-log-maxage=7'),
  { min: 0, max: 100 },
);

/** The allowed ranges of the timing fields. The fields are documented in `Timings` and `StoreSpec`. */
export const timingSchemas = {
  heartbeatIntervalMs: integer(10, 10_000),
  electionTimeoutMs: integer(50, 50_000),
  electionTtlSeconds: integer(1, 3600),
  monitorGraceSeconds: integer(1, 3600),
  podEvictionSeconds: integer(0, 86_400),
  volumeTrashSeconds: integer(0, 31_536_000),
} as const;

/**
 * Validates the store timings in the config's `store` section: the election timeout must be at least five heartbeat
 * intervals.
 */
export function checkStoreTimings(
  {
    heartbeatIntervalMs,
    electionTimeoutMs,
  }: { readonly heartbeatIntervalMs: number; readonly electionTimeoutMs: number },
  report: Report,
): void {
  if (electionTimeoutMs >= 5 * heartbeatIntervalMs) return;
  report(
    ['store', 'electionTimeoutMs'],
    `must be at least 5 heartbeat intervals, ${5 * heartbeatIntervalMs} ms: else a single late heartbeat deposes the leader`,
  );
}
