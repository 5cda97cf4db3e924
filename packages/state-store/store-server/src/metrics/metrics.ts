/**
 * Defines a member's Prometheus metrics, with the same names as in etcd. Each member has its own registry. Gauges are
 * computed at scrape time.
 */
import {
  type Distribution,
  type Family,
  type Layout,
  type Metric,
  Metrics,
  type Tally,
  defaultBuckets,
  exponentialBuckets,
  buildGauge,
  processMetrics,
} from '@flotilla/base/metrics';
import type { Alarm, MembershipView } from '@flotilla/mvcc';
import { etcdserverpb } from '@flotilla/wire';
import { clusterLevel, serverVersion } from '../cluster/version.ts';
import { type Gate, gates } from '../config/feature-gates.ts';
import { type MemberGauges, memberMetrics } from './member-gauges.ts';
import { type PeerMetrics, knownPeersMetric, peerMetrics } from './peer-metrics.ts';
import { type RequestMetrics, type SlowRequestLog, requestMetrics } from './request-durations.ts';

export interface StoreMetrics extends PeerMetrics, ClientMetrics {
  readonly registry: Metrics;
  readonly walSyncSeconds: Distribution;
  readonly walBytes: Tally;
  readonly stateWriteSeconds: Distribution;
  readonly learnerPromotions: Tally;
  readonly failedLearnerPromotions: Family<Tally, ['Reason']>;
  readonly heartbeatFailures: Tally;
  readonly slowApplies: Tally;
  readonly requests: RequestMetrics;
  readonly leases: LeaseMetrics;
  readonly hashSeconds: Distribution;
  readonly revisionsHashSeconds: Distribution;
  readonly compactions: CompactionMetrics;
  readonly health: HealthMetrics;
  /** Sets the sources of the metrics that are computed when they are scraped. */
  observe(sources: MetricSources): void;
  /** Sets the id of the member that these metrics describe. */
  identify(memberId: bigint): void;
}

export interface MetricSources {
  readonly self: bigint;
  readonly readings: () => MemberGauges;
  /** Returns the active alarms. */
  readonly alarms: () => readonly Alarm[];
  readonly membership: () => MembershipView;
}

export interface MetricsOptions {
  /** Also records gRPC latency histograms. */
  readonly extensive?: boolean;
  /** Feature gates that are on. Default: none. */
  readonly gatesOn?: ReadonlySet<Gate>;
  /** Default: slow requests are not logged. */
  readonly slow?: SlowRequestLog;
}

export interface LeaseMetrics {
  readonly granted: Tally;
  readonly revoked: Tally;
  readonly renewed: Tally;
  readonly expired: Tally;
  readonly ttlSeconds: Distribution;
}

export interface CompactionMetrics {
  /**
   * Duration of one compaction slice in milliseconds. A slice compacts the index and the database together, so this
   * metric and `pauseMs` record the same value.
   */
  readonly indexPauseMs: Distribution;
  readonly pauseMs: Distribution;
  readonly totalMs: Distribution;
  /** The Unix time, in seconds, at which the last compaction ended. */
  readonly last: Tally;
}

export interface HealthMetrics {
  /** Counts the successful `/health` requests; `failures` counts the failed ones. */
  readonly successes: Tally;
  readonly failures: Tally;
  /**
   * The last result of each `/livez` and `/readyz` check: 1 for success, 0 for failure. `results` counts the runs of
   * each check by status.
   */
  readonly lastResult: Family<Tally, ['type', 'name']>;
  readonly results: Family<Tally, ['type', 'name', 'status']>;
}

type GrpcLabels = readonly ['grpc_type', 'grpc_service', 'grpc_method'];

interface ClientMetrics {
  readonly clientSentBytes: Tally;
  readonly clientReceivedBytes: Tally;
  readonly grpcStarted: Family<Tally, GrpcLabels>;
  readonly grpcHandled: Family<Tally, [...GrpcLabels, 'grpc_code']>;
  readonly grpcReceived: Family<Tally, GrpcLabels>;
  readonly grpcSent: Family<Tally, GrpcLabels>;
  readonly clientRequests: Family<Tally, ['type', 'client_api_version']>;
  /** The gRPC latency histograms. Undefined unless `--metrics=extensive` is set. */
  readonly grpcHandlingSeconds: Family<Distribution, GrpcLabels> | undefined;
}

/**
 * The text format of a member's `/metrics`. It differs from that of Prometheus' Go client: the `le` label comes first
 * and has no exponent, and a method that was never called has no series.
 */
const layout: Layout = {
  boundText: (bound) => (bound === Infinity ? '+Inf' : String(bound)),
  isBoundFirst: true,
  servesUnusedSeries: false,
  metricSeparator: '\n',
};

/** Maps process metrics to the additional name under which etcd also exports them. */
const processAliases: Readonly<Record<string, string>> = {
  process_open_fds: 'os_fd_used',
  process_max_fds: 'os_fd_limit',
};

export function createStoreMetrics({
  extensive = false,
  gatesOn = new Set(),
  slow,
}: MetricsOptions = {}): StoreMetrics {
  const registry = new Metrics(layout);
  const { counter, gauge, histogram } = unlabeled(registry);
  registry.collect(() => [...processMetrics().flatMap(withAlias), gateMetric(gatesOn)]);
  return {
    registry,
    // This is a gauge to match etcd, although the value only increases.
    walBytes: gauge('etcd_disk_wal_write_bytes_total', 'Total number of bytes written to the log.'),
    walSyncSeconds: histogram('etcd_disk_wal_fsync_duration_seconds', 'The latency distribution of log syncs.', {
      start: 0.001,
      count: 14,
    }),
    stateWriteSeconds: histogram(
      'etcd_disk_backend_commit_duration_seconds',
      'The latency distribution of applied state commits.',
      { start: 0.001, count: 14 },
    ),
    ...peerMetrics(registry),
    learnerPromotions: counter(
      'etcd_server_learner_promote_successes',
      'The total number of successful learner promotions while this member is leader.',
    ),
    failedLearnerPromotions: registry.counter({
      name: 'etcd_server_learner_promote_failures',
      help: 'The total number of failed learner promotions while this member is leader.',
      labels: ['Reason'],
    }),
    heartbeatFailures: counter(
      'etcd_server_heartbeat_send_failures_total',
      'The total number of heartbeats sent more than two intervals after the previous one, counted per peer.',
    ),
    slowApplies: counter(
      'etcd_server_slow_apply_total',
      'The total number of entry batches that took longer than 100 ms to apply.',
    ),
    requests: requestMetrics(registry, slow),
    leases: leaseMetrics(registry),
    hashSeconds: histogram('etcd_mvcc_hash_duration_seconds', 'The latency distribution of storage hash operations.', {
      start: 0.01,
      count: 15,
    }),
    revisionsHashSeconds: histogram(
      'etcd_mvcc_hash_rev_duration_seconds',
      'The latency distribution of storage hash-by-revision operations.',
      { start: 0.01, count: 15 },
    ),
    compactions: compactionMetrics(registry),
    health: healthMetrics(registry),
    ...clientMetrics(registry, { extensive }),
    identify: (memberId) => registry.collect(() => identityMetrics(memberId)),
    observe({ self, readings, alarms, membership }) {
      registry.collect(() => [
        ...memberMetrics(readings()),
        alarmMetric(alarms()),
        knownPeersMetric(self, membership()),
      ]);
    },
  };
}

/**
 * Returns functions that register a metric without labels and return its only series. As in etcd, each histogram bucket
 * is twice the previous one.
 */
function unlabeled(registry: Metrics) {
  return {
    counter: (name: string, help: string): Tally => registry.counter({ name, help }).with(),
    gauge: (name: string, help: string): Tally => registry.gauge({ name, help }).with(),
    histogram: (name: string, help: string, buckets: { start: number; count: number }): Distribution =>
      registry.histogram({ name, help, buckets: exponentialBuckets({ ...buckets, factor: 2 }) }).with(),
  };
}

function withAlias(metric: Metric): readonly Metric[] {
  const name = processAliases[metric.name];
  return name === undefined ? [metric] : [metric, { ...metric, name }];
}

function leaseMetrics(registry: Metrics): LeaseMetrics {
  const { counter, histogram } = unlabeled(registry);
  return {
    granted: counter('etcd_debugging_lease_granted_total', 'The total number of granted leases.'),
    revoked: counter('etcd_debugging_lease_revoked_total', 'The total number of revoked leases.'),
    renewed: counter('etcd_debugging_lease_renewed_total', 'The number of renewed leases seen by the leader.'),
    expired: counter('etcd_debugging_server_lease_expired_total', 'The total number of expired leases.'),
    ttlSeconds: histogram('etcd_debugging_lease_ttl_total', 'TTLs of granted leases, seconds.', {
      start: 1,
      count: 24,
    }),
  };
}

function compactionMetrics(registry: Metrics): CompactionMetrics {
  const { gauge, histogram } = unlabeled(registry);
  const debugging = 'etcd_debugging_mvcc';
  return {
    indexPauseMs: histogram(
      `${debugging}_index_compaction_pause_duration_milliseconds`,
      'The distribution of index pauses per compaction slice.',
      { start: 0.5, count: 14 },
    ),
    pauseMs: histogram(
      `${debugging}_db_compaction_pause_duration_milliseconds`,
      'The latency distribution of compaction slices.',
      { start: 1, count: 13 },
    ),
    totalMs: histogram(
      `${debugging}_db_compaction_total_duration_milliseconds`,
      'The distribution of total compaction durations.',
      { start: 100, count: 14 },
    ),
    last: gauge(`${debugging}_db_compaction_last`, 'The Unix time of the last compaction; resets to 0 on start.'),
  };
}

function healthMetrics(registry: Metrics): HealthMetrics {
  const { counter } = unlabeled(registry);
  return {
    successes: counter('etcd_server_health_success', 'The total number of successful health checks.'),
    failures: counter('etcd_server_health_failures', 'The total number of failed health checks.'),
    lastResult: registry.gauge({
      name: 'etcd_server_healthcheck',
      help: 'The result of each kind of healthcheck.',
      labels: ['type', 'name'],
    }),
    results: registry.counter({
      name: 'etcd_server_healthchecks_total',
      help: 'The total number of each kind of healthcheck.',
      labels: ['type', 'name', 'status'],
    }),
  };
}

function clientMetrics(registry: Metrics, { extensive }: { readonly extensive: boolean }): ClientMetrics {
  const { counter } = unlabeled(registry);
  const labels: GrpcLabels = ['grpc_type', 'grpc_service', 'grpc_method'];
  const byMethod = (name: string, help: string): Family<Tally, GrpcLabels> => registry.counter({ name, help, labels });
  return {
    clientSentBytes: counter('etcd_network_client_grpc_sent_bytes_total', 'Bytes sent to clients.'),
    clientReceivedBytes: counter('etcd_network_client_grpc_received_bytes_total', 'Bytes received from clients.'),
    grpcStarted: byMethod('grpc_server_started_total', 'RPCs started on the server.'),
    grpcHandled: registry.counter({
      name: 'grpc_server_handled_total',
      help: 'RPCs completed on the server.',
      labels: [...labels, 'grpc_code'],
    }),
    grpcReceived: byMethod('grpc_server_msg_received_total', 'Messages received on the server.'),
    grpcSent: byMethod('grpc_server_msg_sent_total', 'Messages sent by the server.'),
    clientRequests: registry.counter({
      name: 'etcd_server_client_requests_total',
      help: 'The total number of client requests per client version.',
      labels: ['type', 'client_api_version'],
    }),
    grpcHandlingSeconds: extensive
      ? registry.histogram({
          name: 'grpc_server_handling_seconds',
          help: 'The latency distribution of RPCs handled by the server.',
          labels,
          buckets: defaultBuckets,
        })
      : undefined,
  };
}

function identityMetrics(memberId: bigint): readonly Metric[] {
  const constant = (name: string, help: string, labels: Record<string, string>): Metric =>
    buildGauge(name, help, [{ labels, value: 1 }]);
  const versionHelp = 'Which version is running. 1 for current version.';
  return [
    constant('etcd_server_id', 'Server or member ID in hexadecimal format. 1 for current ID.', {
      server_id: memberId.toString(16),
    }),
    constant('etcd_server_version', versionHelp, { server_version: serverVersion }),
    constant('etcd_cluster_version', versionHelp, { cluster_version: clusterLevel }),
  ];
}

/** Returns the gauge that reports the active alarms of all members. */
function alarmMetric(alarms: readonly Alarm[]): Metric {
  const samples = alarms.map(({ memberId, type }) => ({
    labels: { server_id: memberId.toString(16), alarm_type: etcdserverpb.AlarmType[type] ?? String(type) },
    value: 1,
  }));
  return buildGauge(
    'etcd_debugging_server_alarms',
    'Alarms for every member in the cluster: 1 for each active alarm.',
    samples,
  );
}

/**
 * Returns the gauge that reports whether each feature gate is enabled. Gates that have no effect in Flotilla are
 * omitted.
 */
function gateMetric(on: ReadonlySet<Gate>): Metric {
  const samples = gates.map((name) => ({ labels: { name, stage: 'ALPHA' }, value: on.has(name) ? 1 : 0 }));
  return buildGauge('etcd_server_feature_enabled', 'Whether a feature is enabled: 1 is enabled, 0 is not.', samples);
}
