/**
 * Defines the flags of etcd 3.7 that have no counterpart in Flotilla. Most are ignored with a log line, so that an
 * existing etcd command line also starts a member. Those that switch on a feature on which an operator would rely are
 * refused. A flag that restricts access or places data must never be ignored.
 */
import { type Option, type OptionTable, durationProblem } from '@flotilla/base';

const text = { kind: 'string' } as const;
const count = { kind: 'integer', min: 0 } as const;
const flag = { kind: 'boolean' } as const;
const duration = { kind: 'string', check: durationProblem, placeholder: 'DURATION' } as const;

const ignored = <O extends Pick<Option, 'kind'>>(option: O, reason: string) => ({
  ...option,
  reason,
  help: `Ignored: ${reason}`,
});
const refused = (reason: string) => ({ ...flag, reason, help: `Refused if true: ${reason}` });

const noBbolt = 'the store does not use bbolt';
const pacedCompaction = 'a compaction paces itself';
const noSelfCalls = 'a member never calls its own client port';
const noTracing = 'the store exports no traces';
const jsonLogs = 'the log is always JSON';
const ownTransport = "members do not use etcd's HTTP transport";
const noV2 = 'the store has no v2 API';

/** Refuses the value that asks for the v2 API, as etcd 3.7 does. */
const textExcept = (v2Value: string) => ({
  ...text,
  check: (value: string) => (value === v2Value ? `"${value}" is not supported: ${noV2}` : undefined),
});

const ignoredOptions = {
  'backend-batch-interval': ignored(duration, noBbolt),
  'backend-batch-limit': ignored(count, noBbolt),
  'backend-bbolt-freelist-type': ignored(text, noBbolt),
  'bootstrap-defrag-threshold-megabytes': ignored(count, 'the database files shrink by themselves'),
  'client-cert-file': ignored(text, noSelfCalls),
  'client-key-file': ignored(text, noSelfCalls),
  'compaction-batch-limit': ignored(count, pacedCompaction),
  'compaction-sleep-interval': ignored(duration, pacedCompaction),
  'discovery-fallback': ignored(textExcept('proxy'), noV2),
  'distributed-tracing-address': ignored(text, noTracing),
  'distributed-tracing-instance-id': ignored(text, noTracing),
  'distributed-tracing-sampling-rate': ignored(count, noTracing),
  'distributed-tracing-service-name': ignored(text, noTracing),
  'downgrade-check-time': ignored(duration, 'the store has no downgrades'),
  'enable-pprof': ignored(flag, 'there is no Go runtime to profile'),
  'initial-election-tick-advance': ignored(flag, 'a member times its first campaign by itself'),
  'log-format': ignored(text, jsonLogs),
  'log-rotation-config-json': ignored(text, 'a member does not rotate log files'),
  logger: ignored(text, jsonLogs),
  'max-snapshots': ignored(count, 'a member keeps no snapshot files'),
  'max-wals': ignored(count, 'a log segment is removed once it is no longer needed'),
  'memory-mlock': ignored(flag, noBbolt),
  'raft-read-timeout': ignored(duration, ownTransport),
  'raft-write-timeout': ignored(duration, ownTransport),
  'socket-reuse-address': ignored(flag, 'SO_REUSEADDR is always set'),
  'socket-reuse-port': ignored(flag, 'a restarted member can bind its ports at once'),
  'v2-deprecation': ignored(textExcept('not-yet'), noV2),
} as const;

const refusedOptions = {
  'enable-distributed-tracing': refused(`${noTracing}; use --metrics=extensive for the latency of requests`),
  'enable-log-rotation': refused("a member does not rotate log files; log to stderr, or use logrotate's copytruncate"),
} as const;

export const idleOptionTable = { ...ignoredOptions, ...refusedOptions } as const satisfies OptionTable;

/** A flag that was given but has no effect. */
export interface IdleFlag {
  readonly flag: string;
  readonly reason: string;
}

/** Returns the given flags that are ignored, and adds those that are refused to `problems`. */
export function checkIdleFlags(values: Readonly<Record<string, unknown>>, problems: string[]): readonly IdleFlag[] {
  for (const [name, { reason }] of Object.entries(refusedOptions)) {
    if (values[name] === true) problems.push(`--${name} is not supported: ${reason}`);
  }
  return Object.entries(ignoredOptions)
    .filter(([name]) => values[name] !== undefined)
    .map(([name, { reason }]) => ({ flag: name, reason }));
}
