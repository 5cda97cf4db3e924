/** Turns a member's option values into its settings, and checks the rules that involve several flags. */
import { OperatingError, type OptionTable, durationMs, parseOptions } from '@flotilla/base';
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
import { type MemberTlsSettings, type TlsContext, tlsSettings } from '../tls/options.ts';
import { type ConnectionSettings, connectionSettings } from './connection-options.ts';
import { type CorruptionSettings, corruptionSettings } from './corruption-options.ts';
import { type Discovery, parseDiscoveryOptions } from './discovery-options.ts';
import { type FeatureGates, parseGates } from './feature-gates.ts';
import { type IdleFlag, checkIdleFlags } from './idle-options.ts';
import { type StoreOptionValues, storeOptionTable } from './option-table.ts';
import { checkPlaintext } from './plaintext.ts';
import { type TokenSettings, parseTokenOptions } from './token-options.ts';

export { type StoreOptionValues, storeOptionTable } from './option-table.ts';

export type AutoCompactionRule =
  | { readonly mode: 'periodic'; readonly periodMs: number }
  | { readonly mode: 'revision'; readonly retention: number };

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
  readonly checksLearnerAdds: boolean;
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
    checksLearnerAdds: values['check-learner-adds'],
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
