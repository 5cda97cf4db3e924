/** Defines the metrics that describe a member's current state. Their values are computed at scrape time. */
import type { Metric } from '@flotilla/base/metrics';

/** The values of a member's state metrics at the time of a scrape. */
export interface MemberGauges {
  readonly hasLeader: boolean;
  readonly isLeader: boolean;
  readonly isLearner: boolean;
  readonly leaderChanges: number;
  readonly proposalsPending: number;
  readonly proposalsCommitted: number;
  readonly proposalsApplied: number;
  readonly proposalsFailed: number;
  readonly slowReadRounds: number;
  readonly failedReadRounds: number;
  readonly installsSnapshot: boolean;
  readonly quotaBytes: number;
  readonly dbSizeBytes: number;
  readonly dbSizeInUseBytes: number;
  readonly currentRevision: number;
  readonly compactRevision: number;
  readonly authRevision: number;
  readonly keys: number;
  readonly ranges: number;
  readonly puts: number;
  readonly putBytes: number;
  readonly deletes: number;
  readonly txns: number;
  readonly compactedChanges: number;
  readonly watchStreams: number;
  readonly watchers: number;
  readonly slowWatchers: number;
  readonly sentEvents: number;
  readonly pendingEvents: number;
  readonly leases: number;
}

type Kind = 'counter' | 'gauge';

type Row = readonly [name: string, kind: Kind, help: string];

const gauge = (name: string, help: string): Row => [name, 'gauge', help];
const counter = (name: string, help: string): Row => [name, 'counter', help];

/**
 * The Prometheus metrics for each value. Their types match etcd's, even where a name such as `…_total` suggests another
 * type.
 */
const rows: Readonly<Record<keyof MemberGauges, readonly Row[]>> = {
  hasLeader: [gauge('etcd_server_has_leader', 'Whether or not a leader exists. 1 is existence, 0 is not.')],
  isLeader: [gauge('etcd_server_is_leader', 'Whether or not this member is a leader. 1 if is, 0 otherwise.')],
  isLearner: [gauge('etcd_server_is_learner', 'Whether or not this member is a learner. 1 if is, 0 otherwise.')],
  leaderChanges: [counter('etcd_server_leader_changes_seen_total', 'The number of leader changes seen.')],
  proposalsPending: [gauge('etcd_server_proposals_pending', 'The current number of pending proposals to commit.')],
  proposalsCommitted: [
    gauge('etcd_server_proposals_committed_total', 'The total number of consensus proposals committed.'),
  ],
  proposalsApplied: [gauge('etcd_server_proposals_applied_total', 'The total number of consensus proposals applied.')],
  proposalsFailed: [counter('etcd_server_proposals_failed_total', 'The total number of failed proposals seen.')],
  slowReadRounds: [
    counter(
      'etcd_server_slow_read_indexes_total',
      'The total number of ReadIndex responses that were stale or timed out.',
    ),
  ],
  failedReadRounds: [
    counter(
      'etcd_server_read_indexes_failed_total',
      'The total number of ReadIndex rounds aborted by a leader change.',
    ),
  ],
  installsSnapshot: [
    gauge('etcd_server_snapshot_apply_in_progress_total', '1 while a received snapshot is being applied, 0 otherwise.'),
  ],
  quotaBytes: [gauge('etcd_server_quota_backend_bytes', 'Current backend storage quota size in bytes.')],
  dbSizeBytes: [gauge('etcd_mvcc_db_total_size_in_bytes', 'Total size of the underlying database in bytes.')],
  dbSizeInUseBytes: [
    gauge('etcd_mvcc_db_total_size_in_use_in_bytes', 'Size of the underlying database in use, in bytes.'),
  ],
  currentRevision: [gauge('etcd_debugging_mvcc_current_revision', 'The current revision of the store.')],
  compactRevision: [gauge('etcd_debugging_mvcc_compact_revision', 'The revision of the last compaction in the store.')],
  authRevision: [gauge('etcd_debugging_auth_revision', 'The current revision of the auth store.')],
  keys: [gauge('etcd_debugging_mvcc_keys_total', 'Total number of keys.')],
  // These four counters are exported as both `etcd_mvcc_…` and `etcd_debugging_mvcc_…`, as in etcd 3.4.
  ranges: underBothNames('range', 'Total number of ranges seen by this member.'),
  puts: underBothNames('put', 'Total number of puts seen by this member.'),
  deletes: underBothNames('delete', 'Total number of deletes seen by this member.'),
  txns: underBothNames('txn', 'Total number of txns seen by this member.'),
  putBytes: [
    gauge('etcd_debugging_mvcc_total_put_size_in_bytes', 'The total size of keys and values put by this member.'),
  ],
  compactedChanges: [
    counter('etcd_debugging_mvcc_db_compaction_keys_total', 'Total number of key revisions compacted.'),
  ],
  watchStreams: [gauge('etcd_debugging_mvcc_watch_stream_total', 'Total number of watch streams.')],
  watchers: [gauge('etcd_debugging_mvcc_watcher_total', 'Total number of watchers.')],
  slowWatchers: [gauge('etcd_debugging_mvcc_slow_watcher_total', 'Total number of unsynced slow watchers.')],
  sentEvents: [counter('etcd_debugging_mvcc_events_total', 'Total number of events sent by this member.')],
  pendingEvents: [gauge('etcd_debugging_mvcc_pending_events_total', 'Total number of pending events to be sent.')],
  leases: [gauge('etcd_debugging_lease_total', 'Total number of leases.')],
};

function underBothNames(operation: string, help: string): readonly Row[] {
  return [counter(`etcd_mvcc_${operation}_total`, help), counter(`etcd_debugging_mvcc_${operation}_total`, help)];
}

/** Converts a member's current gauge values to the Prometheus metrics for one scrape. */
export function memberMetrics(values: MemberGauges): readonly Metric[] {
  return Object.entries(rows).flatMap(([key, metrics]) => {
    const samples = [{ value: Number(values[key as keyof MemberGauges]) }];
    return metrics.map(([name, type, help]) => ({ name, help, type, samples }));
  });
}
