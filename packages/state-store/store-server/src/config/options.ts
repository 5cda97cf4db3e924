/**
 * Defines a member's options, which are etcd's flags and `ETCD_*` environment variables with etcd's defaults. The
 * flags, the variables and the help text are generated from one table. `storeSettings` checks the rules that involve
 * several flags, and reports all problems together.
 */
import {
  OperatingError,
  type OptionTable,
  type OptionValues,
  durationMs,
  durationProblem,
  logLevels,
  parseOptions,
} from '@flotilla/base';
import { type RpcServerKind, rpcServerKinds } from '@flotilla/wire';
import { type Membership, buildMembership, parseInitialCluster } from '../cluster/membership.ts';
import {
  clientUrlProblem,
  certificateHost,
  isTlsUrl,
  urlToListenAddress,
  parseUnixSocketUrl,
  urlProblem,
} from '../cluster/urls.ts';
import { tlsOptionTable } from '../tls/option-table.ts';
import { type MemberTlsSettings, type TlsContext, tlsSettings } from '../tls/options.ts';
import { type ConnectionSettings, connectionOptionTable, connectionSettings } from './connection-options.ts';
import { type CorruptionSettings, corruptionOptionTable, corruptionSettings } from './corruption-options.ts';
import { type Discovery, parseDiscoveryOptions, discoveryOptionTable } from './discovery-options.ts';
import { type FeatureGates, parseGates } from './feature-gates.ts';
import { type IdleFlag, checkIdleFlags, idleOptionTable } from './idle-options.ts';
import { checkPlaintext } from './plaintext.ts';
import { type TokenSettings, parseTokenOptions } from './token-options.ts';

export type AutoCompactionRule =
  | { readonly mode: 'periodic'; readonly periodMs: number }
  | { readonly mode: 'revision'; readonly retention: number };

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

/** A member's validated configuration. */
export interface StoreSettings extends MemberTlsSettings {
  readonly name: string;
  readonly dataDir: string;
  /** The directory that holds the Raft log, if `--wal-dir` is set. */
  readonly walDir: string | undefined;
  readonly foundedMarker: string | undefined;
  /**
   * The cluster's members, initially as the flags list them. `settleMembership` updates this field for a member that
   * joins a cluster or has a data directory.
   */
  readonly membership: Membership;
  /** Why `--initial-cluster` does not fit this member. That is an error only when a data directory is created. */
  readonly initialClusterMismatch: string | undefined;
  readonly initialClusterState: 'new' | 'existing';
  readonly initialClusterToken: string;
  /** How the members of a new cluster are discovered. Absent if the flags list them. */
  readonly discovery: Discovery | undefined;
  /** Forces a new cluster with this member as its only one. */
  readonly forceNewCluster: boolean;
  /** If true, writes are never synced to disk, so a machine crash can lose acknowledged writes. */
  readonly unsafeNoFsync: boolean;
  readonly maxLearners: number;
  /** Rejects membership changes that would endanger the quorum. */
  readonly strictReconfigCheck: boolean;
  readonly followsPeerUrls: boolean;
  /** Maps a member name to the URLs at which to dial that member instead of its advertised peer URLs. */
  readonly peerUrlOverrides: ReadonlyMap<string, readonly string[]>;
  readonly listenClientUrls: readonly string[];
  /** URLs that serve only HTTP/1.1 to clients. If any are given, the other client URLs serve only gRPC. */
  readonly listenClientHttpUrls: readonly string[];
  readonly advertiseClientUrls: readonly string[];
  readonly listenPeerUrls: readonly string[];
  readonly listenMetricsUrls: readonly string[];
  readonly heartbeatMs: number;
  readonly electionTicks: number;
  readonly snapshotCount: number;
  readonly catchUpEntries: number;
  readonly quotaBytes: number;
  readonly valueCacheBytes: number;
  /** Number of log segment files to preallocate. With 0, no disk space is reserved for the log. */
  readonly spareLogSegments: number;
  readonly maxRequestBytes: number;
  readonly clientConnections: ConnectionSettings;
  readonly maxTxnOps: number;
  readonly watchProgressIntervalMs: number;
  readonly preVote: boolean;
  /** The rule for automatic compaction, or undefined if automatic compaction is disabled. */
  readonly autoCompaction: AutoCompactionRule | undefined;
  readonly grpcServer: RpcServerKind;
  readonly corruption: CorruptionSettings;
  readonly featureGates: FeatureGates;
  /** The etcd flags that were given but have no effect in Flotilla. */
  readonly idleFlags: readonly IdleFlag[];
  /** The client and peer URLs at which other machines can connect without TLS. */
  readonly exposedUrls: readonly string[];
  readonly servesGateway: boolean;
  /** The durations above which a request is logged as slow. */
  readonly slowRequests: { readonly applyMs: number; readonly answerMs: number };
  /** If true, the metrics include gRPC latency histograms. */
  readonly extensiveMetrics: boolean;
  readonly authToken: TokenSettings;
  readonly authTokenTtlMs: number;
  readonly bcryptCost: number;
  /** If true, a client is authenticated as the user named by the common name of its certificate. */
  readonly clientCertAuth: boolean;
  /** Allowed Host headers of plain HTTP requests; `*` for any. */
  readonly hostAllowList: readonly string[];
  /** Allowed CORS origins; `*` for any. */
  readonly corsOrigins: readonly string[];
}

/**
 * Validates option values and applies the defaults.
 * @throws OperatingError code `INVALID_OPTIONS`, listing every problem.
 */
export function storeSettings(given: Partial<StoreOptionValues>): StoreSettings {
  const values: StoreOptionValues = {
    ...parseOptions(storeOptionTable, { argv: [], env: {} }),
    ...withoutUnset(given),
  };
  const problems: string[] = [];
  checkUrls(values, problems);
  const exposedUrls = problems.length === 0 ? checkPlaintext(values, problems) : [];
  const idleFlags = [...checkIdleFlags(values, problems)];
  const dataDir = values['data-dir'] ?? `${values.name}.etcd`;
  const tls = tlsSettings(values, { ...tlsOfUrls(values), dataDir }, problems);
  checkTiming(values, problems);
  const peerUrls = values['initial-advertise-peer-urls'];
  const discovery = parseDiscoveryOptions(values, problems);
  const initialClusterToken = discovery?.kind === 'service' ? discovery.token : values['initial-cluster-token'];
  const initialCluster = parseInitialCluster(
    values['initial-cluster'] ?? peerUrls.map((url) => `${values.name}=${url}`).join(','),
    problems,
  );
  const peerUrlOverrides = parseInitialCluster(values['peer-url-overrides'], problems, 'peer-url-overrides');
  const autoCompaction = autoCompactionOf(values, { problems, idleFlags });
  const mismatch = findMismatch(values, initialCluster);
  const listed = mismatch === undefined ? initialCluster : new Map([[values.name, peerUrls]]);
  const authToken = parseTokenOptions(values['auth-token'], durationMs);
  if (typeof authToken === 'string') problems.push(`--auth-token: ${authToken}`);
  if (problems.length > 0 || typeof authToken === 'string') {
    throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  }
  const heartbeatMs = values['heartbeat-interval'];
  return {
    name: values.name,
    dataDir,
    walDir: values['wal-dir'],
    foundedMarker: values['founded-marker'] || undefined,
    membership: buildMembership({ name: values.name, initialCluster: listed, token: initialClusterToken }),
    initialClusterMismatch: mismatch,
    initialClusterState: values['initial-cluster-state'] === 'existing' ? 'existing' : 'new',
    initialClusterToken,
    discovery,
    forceNewCluster: values['force-new-cluster'],
    unsafeNoFsync: values['unsafe-no-fsync'],
    maxLearners: values['max-learners'],
    followsPeerUrls: values['follow-peer-urls'],
    peerUrlOverrides,
    strictReconfigCheck: values['strict-reconfig-check'],
    listenClientUrls: values['listen-client-urls'],
    listenClientHttpUrls: values['listen-client-http-urls'],
    advertiseClientUrls: values['advertise-client-urls'],
    listenPeerUrls: values['listen-peer-urls'],
    listenMetricsUrls: values['listen-metrics-urls'],
    heartbeatMs,
    electionTicks: Math.floor(values['election-timeout'] / heartbeatMs),
    snapshotCount: values['snapshot-count'],
    catchUpEntries: values['snapshot-catchup-entries'],
    quotaBytes: values['quota-backend-bytes'] < 0 ? Number.MAX_SAFE_INTEGER : values['quota-backend-bytes'],
    valueCacheBytes: values['value-cache-bytes'],
    spareLogSegments: values['spare-log-segments'],
    maxRequestBytes: values['max-request-bytes'],
    clientConnections: connectionSettings(values),
    maxTxnOps: values['max-txn-ops'],
    watchProgressIntervalMs: Math.max(100, durationMs(values['watch-progress-notify-interval']) ?? 0),
    preVote: values['pre-vote'],
    idleFlags,
    exposedUrls,
    slowRequests: {
      applyMs: durationMs(values['warning-apply-duration'] ?? '') ?? Infinity,
      answerMs: durationMs(values['warning-unary-request-duration'] ?? '') ?? Infinity,
    },
    servesGateway: values['enable-grpc-gateway'],
    autoCompaction,
    grpcServer: rpcServerKinds.find((kind) => kind === values['grpc-server']) ?? 'flotilla',
    corruption: corruptionSettings(values),
    featureGates: featureGatesOf(values),
    extensiveMetrics: values.metrics === 'extensive',
    authToken,
    authTokenTtlMs: values['auth-token-ttl'] * 1000,
    bcryptCost: values['bcrypt-cost'],
    clientCertAuth: values['client-cert-auth'],
    ...tls,
    hostAllowList: orAny(values['host-whitelist']),
    corsOrigins: values.cors,
  };
}

function findMismatch(
  { name, 'initial-advertise-peer-urls': peerUrls }: StoreOptionValues,
  initialCluster: ReadonlyMap<string, readonly string[]>,
): string | undefined {
  const named = initialCluster.get(name);
  if (!named) return `--initial-cluster does not list this member ("${name}")`;
  if (named.toSorted().join() === peerUrls.toSorted().join()) return undefined;
  return `--initial-cluster has ${name}=${named.join()}, but --initial-advertise-peer-urls is ${peerUrls.join()}: they must be the same`;
}

/** Call this before creating a data directory. @throws OperatingError `INVALID_OPTIONS` */
export function checkInitialCluster({ initialClusterMismatch }: StoreSettings): void {
  if (initialClusterMismatch !== undefined) throw new OperatingError('INVALID_OPTIONS', initialClusterMismatch);
}

const defaultAtZero: ReadonlySet<string> = new Set<keyof StoreOptionValues>([
  'quota-backend-bytes',
  'snapshot-catchup-entries',
  'snapshot-count',
  'warning-apply-duration',
  'warning-unary-request-duration',
  'watch-progress-notify-interval',
]);

/** Drops the values that mean "not set" to etcd: an empty string for a flag without a default, and 0 for a few flags. */
function withoutUnset(given: Partial<StoreOptionValues>): Partial<StoreOptionValues> {
  const table: OptionTable = storeOptionTable;
  const isUnset = (name: string, value: unknown): boolean => {
    if (value === '') return table[name]?.default === undefined;
    return defaultAtZero.has(name) && (typeof value === 'string' ? durationMs(value) : value) === 0;
  };
  return Object.fromEntries(Object.entries(given).filter(([name, value]) => !isUnset(name, value)));
}

function featureGatesOf(values: StoreOptionValues): FeatureGates {
  const gates = parseGates(values['feature-gates']);
  return typeof gates === 'string' ? { on: new Set(), idle: [] } : gates;
}

/**
 * Parses the auto-compaction flags. Returns undefined if auto-compaction is disabled. In periodic mode, a number
 * without a unit means hours, as in etcd.
 */
function autoCompactionOf(
  values: StoreOptionValues,
  { problems, idleFlags }: { readonly problems: string[]; readonly idleFlags: IdleFlag[] },
): AutoCompactionRule | undefined {
  const { 'auto-compaction-mode': mode, 'auto-compaction-retention': text } = values;
  const count = /^\d{1,15}$/.test(text) ? Number(text) : undefined;
  if (mode === 'revision' && count === undefined && durationMs(text) !== undefined) {
    // etcd retains one revision for each nanosecond of the duration, so in practice it never compacts either.
    const reason = `nothing is compacted, because ${text} is not a number of revisions: use --auto-compaction-mode=periodic`;
    idleFlags.push({ flag: 'auto-compaction-retention', reason });
    return undefined;
  }
  if (mode === 'revision') {
    if (count === undefined) problems.push(`--auto-compaction-retention: "${text}" is not a number of revisions`);
    return count === undefined || count === 0 ? undefined : { mode, retention: count };
  }
  const periodMs = count === undefined ? durationMs(text) : count * 3_600_000;
  if (periodMs === undefined) {
    problems.push(`--auto-compaction-retention: "${text}" is neither hours nor a duration like 30m`);
  }
  return periodMs === undefined || periodMs === 0 ? undefined : { mode: 'periodic', periodMs };
}

function checkUrls(values: StoreOptionValues, problems: string[]): void {
  const optional = ['listen-client-http-urls', 'listen-metrics-urls'] as const;
  const listen = ['listen-client-urls', 'listen-peer-urls', ...optional] as const;
  for (const flag of [...listen, 'advertise-client-urls', 'initial-advertise-peer-urls'] as const) {
    const isOptional = optional.some((name) => name === flag);
    if (values[flag].length === 0 && !isOptional) problems.push(`--${flag}: at least one URL is needed`);
    for (const url of values[flag]) {
      const problem = flag.includes('peer') ? urlProblem(url) : clientUrlProblem(url);
      if (problem !== undefined) problems.push(`--${flag}: ${problem}`);
    }
  }
  if (problems.length > 0) return;
  for (const url of values['listen-client-http-urls'].filter((http) => isAmong(values['listen-client-urls'], http))) {
    problems.push(`--listen-client-http-urls: ${url} is also in --listen-client-urls: use another port`);
  }
}

/** Returns true if `url` has the same listen address as one of `urls`. Port 0 never matches. */
function isAmong(urls: readonly string[], url: string): boolean {
  const socket = parseUnixSocketUrl(url);
  if (socket) return urls.some((other) => parseUnixSocketUrl(other)?.path === socket.path);
  const { host, port } = urlToListenAddress(url);
  const others = urls.filter((other) => !parseUnixSocketUrl(other)).map(urlToListenAddress);
  return port !== 0 && others.some((other) => other.host === host && other.port === port);
}

/**
 * Works out from the URL schemes whether client traffic and peer traffic use TLS, and which host names their
 * certificates must cover.
 */
function tlsOfUrls(values: StoreOptionValues): Pick<TlsContext, 'wanted' | 'listens' | 'hosts'> {
  const inCluster = (values['initial-cluster'] ?? '').split(',').map((pair) => pair.slice(pair.indexOf('=') + 1));
  const clientUrls = [...values['listen-client-urls'], ...values['listen-client-http-urls']];
  return {
    wanted: {
      clients: [...clientUrls, ...values['listen-metrics-urls']].some(isTlsUrl),
      peers: [...values['listen-peer-urls'], ...inCluster].some(isTlsUrl),
    },
    listens: { clients: clientUrls.some(isTlsUrl), peers: values['listen-peer-urls'].some(isTlsUrl) },
    hosts: { clients: hostsOf(clientUrls), peers: hostsOf(values['listen-peer-urls']) },
  };
}

/** Returns the distinct host names of the URLs. Skips invalid URLs, which `checkUrls` reports. */
function hostsOf(urls: readonly string[]): readonly string[] {
  const good = urls.filter((url) => clientUrlProblem(url) === undefined);
  return [...new Set(good.map(certificateHost).filter((host) => host !== undefined))];
}

/** Returns `['*']` for an empty list, because in etcd an empty allow list allows everything. */
function orAny(list: readonly string[]): readonly string[] {
  return list.length === 0 ? ['*'] : list;
}

function checkTiming(values: StoreOptionValues, problems: string[]): void {
  const { 'heartbeat-interval': heartbeat, 'election-timeout': election } = values;
  if (5 * heartbeat > election) {
    problems.push(`--election-timeout (${election}) must be at least five times --heartbeat-interval (${heartbeat})`);
  }
}
