/**
 * Defines a member's options, which are etcd's flags and `ETCD_*` environment variables with etcd's defaults. The
 * flags, the variables and the help text are generated from this table.
 */
import { type OptionTable, type OptionValues, durationMs, durationProblem, logLevels } from '@flotilla/base';
import { rpcServerKinds } from '@flotilla/wire';
import { tlsOptionTable } from '../tls/option-table.ts';
import { connectionOptionTable } from './connection-options.ts';
import { corruptionOptionTable } from './corruption-options.ts';
import { discoveryOptionTable } from './discovery-options.ts';
import { idleOptionTable } from './idle-options.ts';
import { parseTokenOptions } from './token-options.ts';

function oneOf(...values: readonly string[]): (value: string) => string | undefined {
  return (value) => (values.includes(value) ? undefined : `"${value}" is not one of ${values.join(', ')}`);
}

const slowOption = { kind: 'string', check: durationProblem, placeholder: 'DURATION' } as const;

export const storeOptionTable = {
  name: { kind: 'string', default: 'default', help: 'Human-readable name of this member' },
  'data-dir': { kind: 'string', help: 'Path of the data directory. Default: NAME.etcd', placeholder: 'PATH' },
  'wal-dir': {
    kind: 'string',
    help: 'Directory for the Raft log, such as on a faster disk. Default: the data directory',
    placeholder: 'PATH',
  },
  'listen-client-urls': {
    kind: 'list',
    default: ['http://localhost:2379'],
    help: 'URLs to listen on for client traffic; unix://PATH and unixs://PATH are Unix sockets',
    placeholder: 'URL,…',
  },
  'listen-client-http-urls': {
    kind: 'list',
    default: [],
    help: 'URLs to listen on for HTTP/1.1 client traffic; the other client URLs then serve only gRPC',
    placeholder: 'URL,…',
  },
  'advertise-client-urls': {
    kind: 'list',
    default: ['http://localhost:2379'],
    help: 'Client URLs to advertise',
    placeholder: 'URL,…',
  },
  'listen-peer-urls': {
    kind: 'list',
    default: ['http://localhost:2380'],
    help: 'URLs to listen on for peer traffic',
    placeholder: 'URL,…',
  },
  'initial-advertise-peer-urls': {
    kind: 'list',
    default: ['http://localhost:2380'],
    help: 'Peer URLs to advertise to the rest of the cluster',
    placeholder: 'URL,…',
  },
  'listen-metrics-urls': {
    kind: 'list',
    default: [],
    help: 'Additional URLs to serve metrics and health checks on',
    placeholder: 'URL,…',
  },
  'allow-plaintext': {
    kind: 'boolean',
    default: false,
    help: 'Allow http:// client and peer URLs beyond loopback; anyone who can reach them may be able to read and change all data',
  },
  'initial-cluster': {
    kind: 'string',
    help: 'Initial cluster members as NAME=URL pairs, separated by commas. Default: only this member',
    placeholder: 'NAME=URL,…',
  },
  'initial-cluster-state': {
    kind: 'string',
    default: 'new',
    check: oneOf('new', 'existing'),
    help: 'Initial cluster state: new or existing',
  },
  'initial-cluster-token': {
    kind: 'string',
    default: 'etcd-cluster',
    help: 'Token that distinguishes this cluster during bootstrap',
  },
  ...discoveryOptionTable,
  'heartbeat-interval': { kind: 'integer', default: 100, min: 1, help: 'Heartbeat interval in milliseconds' },
  'election-timeout': {
    kind: 'integer',
    default: 1000,
    min: 5,
    max: 50_000,
    help: 'Election timeout in milliseconds',
  },
  'snapshot-count': {
    kind: 'integer',
    default: 10_000,
    min: 0,
    help: 'Number of applied entries between log truncations; 0 is the default',
  },
  'snapshot-catchup-entries': {
    kind: 'integer',
    default: 5000,
    min: 0,
    help: 'Number of entries retained for slow followers to catch up; 0 is the default',
  },
  'quota-backend-bytes': {
    kind: 'integer',
    default: 2 * 1024 ** 3,
    help: 'Space quota in bytes, above which writes are rejected; 0 is 2 GiB, negative is unlimited',
  },
  'value-cache-bytes': {
    kind: 'integer',
    default: 1024 ** 3,
    min: 0,
    help: 'Memory for caching the current values of keys, in bytes; other values are read from disk',
  },
  'spare-log-segments': {
    kind: 'integer',
    default: 0,
    min: 0,
    max: 1_000,
    help: 'Number of 80 MiB log files to preallocate, so that the log stays writable on a full disk; needs the fallocate program',
  },
  'max-request-bytes': { kind: 'integer', default: 1.5 * 1024 ** 2, min: 1, help: 'Maximum request size in bytes' },
  ...connectionOptionTable,
  'max-txn-ops': { kind: 'integer', default: 128, min: 1, help: 'Maximum number of operations in a transaction' },
  'watch-progress-notify-interval': {
    kind: 'string',
    default: '10m0s',
    check: durationProblem,
    placeholder: 'DURATION',
    help: 'Interval between progress notifications on an idle watch, at least 100ms; 0 is the default',
  },
  'auto-compaction-mode': {
    kind: 'string',
    default: 'periodic',
    check: oneOf('periodic', 'revision'),
    help: 'How to interpret --auto-compaction-retention',
  },
  'auto-compaction-retention': {
    kind: 'string',
    default: '0',
    help: 'Auto-compaction retention: hours, a duration like 30m, or revisions; 0 disables it',
  },
  'force-new-cluster': {
    kind: 'boolean',
    default: false,
    help: "Create a one-member cluster from this member's data, removing all other members; for disaster recovery",
  },
  'unsafe-no-fsync': {
    kind: 'boolean',
    default: false,
    help: 'Disable fsync: a machine crash may lose acknowledged writes and leave the cluster inconsistent',
  },
  'max-learners': { kind: 'integer', default: 1, min: 0, help: 'Maximum number of learners in the cluster' },
  'follow-peer-urls': {
    kind: 'boolean',
    default: false,
    help: 'Dial each member at the --initial-advertise-peer-urls with which it connects, even before `member update`; set it on all members',
  },
  'founded-marker': {
    kind: 'string',
    placeholder: 'PATH',
    help: 'File outside the data directory that the member creates at its first start; while it exists, the member refuses to start without data',
  },
  'peer-url-overrides': {
    kind: 'string',
    default: '',
    help: 'URLs at which to dial these members instead of their advertised peer URLs: name=url pairs, separated by commas',
  },
  'strict-reconfig-check': {
    kind: 'boolean',
    default: true,
    help: 'Reject membership changes that would cause quorum loss',
  },
  'check-learner-adds': {
    kind: 'boolean',
    default: true,
    help: 'Apply --strict-reconfig-check when a learner is added, although a learner does not count toward the quorum',
  },
  ...corruptionOptionTable,
  'pre-vote': { kind: 'boolean', default: true, help: 'Enable the Raft pre-vote phase' },
  'grpc-server': {
    kind: 'string',
    default: 'flotilla',
    check: oneOf(...rpcServerKinds),
    help: `gRPC server implementation: ${rpcServerKinds.join(' or ')}`,
  },
  'auth-token': {
    kind: 'string',
    default: 'simple',
    check(value) {
      const parsed = parseTokenOptions(value, durationMs);
      return typeof parsed === 'string' ? parsed : undefined;
    },
    help: 'Auth token type: simple, or jwt,sign-method=METHOD,pub-key=PATH,priv-key=PATH,ttl=DURATION',
  },
  'auth-token-ttl': { kind: 'integer', default: 300, min: 1, help: 'Idle lifetime of a simple token in seconds' },
  'bcrypt-cost': {
    kind: 'integer',
    default: 10,
    min: 4,
    max: 31,
    help: 'Cost factor for hashing passwords with bcrypt',
  },
  metrics: {
    kind: 'string',
    default: 'basic',
    check: oneOf('basic', 'extensive'),
    help: 'Level of detail for metrics: basic, or extensive, which adds gRPC latency histograms',
  },
  'log-level': {
    kind: 'string',
    default: 'info',
    check: oneOf(...logLevels, 'panic', 'fatal'),
    help: `Minimum log level: ${logLevels.join(', ')}; etcd's panic and fatal log nothing`,
  },
  'log-outputs': {
    kind: 'list',
    default: ['default'],
    placeholder: 'OUTPUT,…',
    help: 'Where to log: stderr, stdout, or files to append to; default and systemd/journal mean stderr',
  },
  'warning-apply-duration': { ...slowOption, help: 'Log requests that take longer to apply. Default: none is logged' },
  'warning-unary-request-duration': {
    ...slowOption,
    help: 'Log reads and writes that take longer to answer. Default: none is logged',
  },
  'enable-grpc-gateway': { kind: 'boolean', default: true, help: 'Serve the JSON gateway under /v3/' },
  'host-whitelist': {
    kind: 'list',
    default: ['*'],
    placeholder: 'HOST,…',
    help: 'Host headers accepted over plaintext HTTP; * allows any',
  },
  cors: {
    kind: 'list',
    default: [],
    placeholder: 'ORIGIN,…',
    help: 'CORS origins that may read HTTP responses and call the JSON gateway; * allows any. Default: none',
  },
  ...tlsOptionTable,
  ...idleOptionTable,
} as const satisfies OptionTable;

export type StoreOptionValues = OptionValues<typeof storeOptionTable>;

/** The flags that restrict access, place data or guard against its loss. Nothing may override them silently. */
export const protectiveFlags: ReadonlySet<string> = new Set([
  ...Object.keys(tlsOptionTable),
  ...([
    'data-dir',
    'wal-dir',
    'founded-marker',
    'initial-cluster-state',
    'listen-client-urls',
    'listen-client-http-urls',
    'listen-peer-urls',
    'listen-metrics-urls',
    'auth-token',
    'auth-token-ttl',
    'bcrypt-cost',
    'enable-grpc-gateway',
    'host-whitelist',
    'cors',
    'discovery-cacert',
    'discovery-insecure-transport',
  ] satisfies (keyof StoreOptionValues)[]),
]);
