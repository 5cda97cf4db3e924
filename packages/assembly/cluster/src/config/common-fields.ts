/** The fields that both the config of a local cluster and that of a machine have. Each kind of config has its own defaults. */
import { type Report, type Schema, list } from '@flotilla/base/schema';
import { integer, text } from './field-schemas.ts';

export const apiServerFlagList: Schema<readonly string[]> = list(
  text(/^--[a-z][a-z0-9-]*(=.*)?$/, 'a flag such as --audit-log-maxage=7'),
  { min: 0, max: 100 },
);

/** `Timings` and `StoreSpec` explain them. */
export const timingSchemas = {
  heartbeatIntervalMs: integer(10, 10_000),
  electionTimeoutMs: integer(50, 50_000),
  electionTtlSeconds: integer(1, 3600),
  monitorGraceSeconds: integer(1, 3600),
  podEvictionSeconds: integer(0, 86_400),
} as const;

/** Checks the timings below the key `brain`. */
export function checkStoreTimings(
  {
    heartbeatIntervalMs,
    electionTimeoutMs,
  }: { readonly heartbeatIntervalMs: number; readonly electionTimeoutMs: number },
  report: Report,
): void {
  if (electionTimeoutMs >= 5 * heartbeatIntervalMs) return;
  report(
    ['brain', 'electionTimeoutMs'],
    `must be at least 5 heartbeat intervals, ${5 * heartbeatIntervalMs} ms: else a single late heartbeat deposes the leader`,
  );
}
