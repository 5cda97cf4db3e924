/** A member's metrics, under etcd's names, in a registry of its own. Gauges are computed when they are scraped. */
import { Counter, Gauge, Histogram, Registry, addProcessMetrics } from '@flotilla/base/prom-client';
import type { Alarm, MembershipView } from '@flotilla/store';
import { etcdserverpb } from '@flotilla/wire';
import { clusterLevel, serverVersion } from '../cluster/version.ts';
import { type Gate, gates } from '../config/feature-gates.ts';
import { GatheredHistogram } from './gathered-histogram.ts';
import { type MemberGauges, addGauges } from './member-gauges.ts';
import { PeerConnections, addKnownPeers } from './peer-metrics.ts';
import { type RequestMetrics, requestMetrics } from './request-durations.ts';
import { TalliedCounter, type Tally, talliedGauge } from './tallied-counter.ts';

export interface BrainMetrics {
  readonly registry: Registry;
  readonly walSyncSeconds: GatheredHistogram;
  readonly walBytes: Tally;
  readonly stateWriteSeconds: Histogram;
  readonly peerSentBytes: TalliedCounter<'To'>;
  readonly peerReceivedBytes: TalliedCounter<'From'>;
  readonly peerSendFailures: TalliedCounter<'To'>;
  readonly peerRoundTripSeconds: Histogram<'To'>;
  readonly peerConnections: PeerConnections;
  readonly learnerPromotions: Tally;
  readonly failedLearnerPromotions: TalliedCounter<'Reason'>;
  readonly heartbeatFailures: Tally;
  readonly slowApplies: Tally;
  readonly requests: RequestMetrics;
  readonly leases: LeaseMetrics;
  readonly hashSeconds: Histogram;
  readonly revisionsHashSeconds: Histogram;
  readonly compactions: CompactionMetrics;
  readonly health: HealthMetrics;
  readonly clientSentBytes: Tally;
  readonly clientReceivedBytes: Tally;
  readonly grpcStarted: TalliedCounter<GrpcLabel>;
  readonly grpcHandled: TalliedCounter<GrpcLabel | 'grpc_code'>;
  readonly grpcReceived: TalliedCounter<GrpcLabel>;
  readonly grpcSent: TalliedCounter<GrpcLabel>;
  readonly clientRequests: TalliedCounter<'type' | 'client_api_version'>;
  /** Absent unless metrics are extensive. */
  readonly grpcHandlingSeconds: Histogram<GrpcLabel> | undefined;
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
}

export interface LeaseMetrics {
  readonly granted: Tally;
  readonly revoked: Tally;
  readonly renewed: Tally;
  readonly expired: Tally;
  readonly ttlSeconds: Histogram;
}

export interface CompactionMetrics {
  /**
   * A slice of a compaction works on index and database together, so both pause metrics get its duration in
   * milliseconds.
   */
  readonly indexPauseMs: Histogram;
  readonly pauseMs: Histogram;
  readonly totalMs: Histogram;
  /** The Unix time, in seconds, at which the last compaction ended. */
  readonly last: Gauge;
}

export interface HealthMetrics {
  /** Answers of `/health`. */
  readonly successes: Tally;
  readonly failures: Tally;
  /** For each check below `/livez` and `/readyz`: 1 when it succeeded the last time, and how often it ended with which status. */
  readonly lastResult: Gauge<'type' | 'name'>;
  readonly results: Counter<'type' | 'name' | 'status'>;
}

export type GrpcLabel = 'grpc_method' | 'grpc_service' | 'grpc_type';

/** Prometheus' default buckets. */
const handlingBuckets = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** All other buckets are etcd's. */
const doubling = (from: number, length: number): number[] => Array.from({ length }, (_, i) => from * 2 ** i);

export function createBrainMetrics({ extensive = false, gatesOn = new Set() }: MetricsOptions = {}): BrainMetrics {
  const registry = new Registry();
  const registers = [registry];
  addProcessMetrics(registry);
  addGateMetric(registry, gatesOn);
  const tallied = <L extends string>(name: string, help: string, labelNames: readonly L[]): TalliedCounter<L> =>
    new TalliedCounter({ name, help, labelNames, registers });
  const tally = (name: string, help: string): Tally => tallied(name, help, []).tally({});
  const histogram = (name: string, help: string, buckets: number[]): Histogram =>
    new Histogram({ name, help, buckets, registers });
  const diskBuckets = doubling(0.001, 14);
  const grpcLabels = ['grpc_type', 'grpc_service', 'grpc_method'] as const;
  return {
    registry,
    walBytes: talliedGauge('etcd_disk_wal_write_bytes_total', 'Total number of bytes written to the log.', registry),
    walSyncSeconds: new GatheredHistogram({
      name: 'etcd_disk_wal_fsync_duration_seconds',
      help: 'The latency distribution of log syncs.',
      buckets: diskBuckets,
      registers,
    }),
    stateWriteSeconds: histogram(
      'etcd_disk_backend_commit_duration_seconds',
      'The latency distribution of applied state commits.',
      diskBuckets,
    ),
    peerSentBytes: tallied('etcd_network_peer_sent_bytes_total', 'Bytes sent to peers.', ['To']),
    peerReceivedBytes: tallied('etcd_network_peer_received_bytes_total', 'Bytes received from peers.', ['From']),
    peerSendFailures: tallied('etcd_network_peer_sent_failures_total', 'Send failures from peers.', ['To']),
    peerRoundTripSeconds: new Histogram({
      name: 'etcd_network_peer_round_trip_time_seconds',
      help: 'Round-trip time between peers.',
      labelNames: ['To'],
      buckets: doubling(0.0001, 15),
      registers,
    }),
    peerConnections: new PeerConnections(registry),
    learnerPromotions: tally(
      'etcd_server_learner_promote_successes',
      'The total number of successful learner promotions while this member is leader.',
    ),
    failedLearnerPromotions: tallied(
      'etcd_server_learner_promote_failures',
      'The total number of failed learner promotions while this member is leader.',
      ['Reason'],
    ),
    heartbeatFailures: tally(
      'etcd_server_heartbeat_send_failures_total',
      'The total number of heartbeats sent more than two intervals after the previous one, counted per peer.',
    ),
    slowApplies: tally(
      'etcd_server_slow_apply_total',
      'The total number of entry batches that took longer than 100 ms to apply.',
    ),
    requests: requestMetrics(registry),
    leases: {
      granted: tally('etcd_debugging_lease_granted_total', 'The total number of granted leases.'),
      revoked: tally('etcd_debugging_lease_revoked_total', 'The total number of revoked leases.'),
      renewed: tally('etcd_debugging_lease_renewed_total', 'The number of renewed leases seen by the leader.'),
      expired: tally('etcd_debugging_server_lease_expired_total', 'The total number of expired leases.'),
      ttlSeconds: histogram('etcd_debugging_lease_ttl_total', 'TTLs of granted leases, seconds.', doubling(1, 24)),
    },
    hashSeconds: histogram(
      'etcd_mvcc_hash_duration_seconds',
      'The latency distribution of storage hash operations.',
      doubling(0.01, 15),
    ),
    revisionsHashSeconds: histogram(
      'etcd_mvcc_hash_rev_duration_seconds',
      'The latency distribution of storage hash-by-revision operations.',
      doubling(0.01, 15),
    ),
    compactions: compactionMetrics(registry),
    health: healthMetrics(registry),
    clientSentBytes: tally('etcd_network_client_grpc_sent_bytes_total', 'Bytes sent to clients.'),
    clientReceivedBytes: tally('etcd_network_client_grpc_received_bytes_total', 'Bytes received from clients.'),
    grpcStarted: tallied('grpc_server_started_total', 'RPCs started on the server.', grpcLabels),
    grpcHandled: tallied('grpc_server_handled_total', 'RPCs completed on the server.', [...grpcLabels, 'grpc_code']),
    grpcReceived: tallied('grpc_server_msg_received_total', 'Messages received on the server.', grpcLabels),
    grpcSent: tallied('grpc_server_msg_sent_total', 'Messages sent by the server.', grpcLabels),
    clientRequests: tallied(
      'etcd_server_client_requests_total',
      'The total number of client requests per client version.',
      ['type', 'client_api_version'],
    ),
    grpcHandlingSeconds: extensive
      ? new Histogram({
          name: 'grpc_server_handling_seconds',
          help: 'The latency distribution of RPCs handled by the server.',
          labelNames: [...grpcLabels],
          buckets: handlingBuckets,
          registers,
        })
      : undefined,
    identify(memberId) {
      const constant = (name: string, help: string, label: string, value: string): void =>
        new Gauge({ name, help, labelNames: [label], registers }).set({ [label]: value }, 1);
      constant(
        'etcd_server_id',
        'Server or member ID in hexadecimal format. 1 for current ID.',
        'server_id',
        memberId.toString(16),
      );
      constant(
        'etcd_server_version',
        'Which version is running. 1 for current version.',
        'server_version',
        serverVersion,
      );
      constant(
        'etcd_cluster_version',
        'Which version is running. 1 for current version.',
        'cluster_version',
        clusterLevel,
      );
    },
    observe({ self, readings, alarms, membership }) {
      addGauges(registry, readings);
      addAlarmMetric(registry, alarms);
      addKnownPeers(registry, self, membership);
    },
  };
}

function compactionMetrics(registry: Registry): CompactionMetrics {
  const registers = [registry];
  const debugging = 'etcd_debugging_mvcc';
  return {
    indexPauseMs: new Histogram({
      name: `${debugging}_index_compaction_pause_duration_milliseconds`,
      help: 'The distribution of index pauses per compaction slice.',
      buckets: doubling(0.5, 14),
      registers,
    }),
    pauseMs: new Histogram({
      name: `${debugging}_db_compaction_pause_duration_milliseconds`,
      help: 'The latency distribution of compaction slices.',
      buckets: doubling(1, 13),
      registers,
    }),
    totalMs: new Histogram({
      name: `${debugging}_db_compaction_total_duration_milliseconds`,
      help: 'The distribution of total compaction durations.',
      buckets: doubling(100, 14),
      registers,
    }),
    last: new Gauge({
      name: `${debugging}_db_compaction_last`,
      help: 'The Unix time of the last compaction; resets to 0 on start.',
      registers,
    }),
  };
}

function healthMetrics(registry: Registry): HealthMetrics {
  const registers = [registry];
  const answers = (name: string, help: string): Tally =>
    new TalliedCounter({ name, help, labelNames: [], registers }).tally({});
  return {
    successes: answers('etcd_server_health_success', 'The total number of successful health checks.'),
    failures: answers('etcd_server_health_failures', 'The total number of failed health checks.'),
    lastResult: new Gauge({
      name: 'etcd_server_healthcheck',
      help: 'The result of each kind of healthcheck.',
      labelNames: ['type', 'name'],
      registers,
    }),
    results: new Counter({
      name: 'etcd_server_healthchecks_total',
      help: 'The total number of each kind of healthcheck.',
      labelNames: ['type', 'name', 'status'],
      registers,
    }),
  };
}

/** The active alarms of all members, as a metric with etcd's name and labels. It is computed when it is scraped. */
function addAlarmMetric(registry: Registry, list: () => readonly Alarm[]): void {
  const active: Gauge<'server_id' | 'alarm_type'> = new Gauge({
    name: 'etcd_debugging_server_alarms',
    help: 'Alarms for every member in the cluster: 1 for each active alarm.',
    labelNames: ['server_id', 'alarm_type'],
    registers: [registry],
    collect() {
      active.reset();
      for (const { memberId, type } of list()) {
        active.set({ server_id: memberId.toString(16), alarm_type: etcdserverpb.AlarmType[type] ?? String(type) }, 1);
      }
    },
  });
}

/** The feature gates that change something here, as a metric: etcd's name and labels. */
function addGateMetric(registry: Registry, on: ReadonlySet<Gate>): void {
  const enabled = new Gauge({
    name: 'etcd_server_feature_enabled',
    help: 'Whether a feature is enabled: 1 is enabled, 0 is not.',
    labelNames: ['name', 'stage'],
    registers: [registry],
  });
  for (const name of gates) enabled.set({ name, stage: 'ALPHA' }, on.has(name) ? 1 : 0);
}
