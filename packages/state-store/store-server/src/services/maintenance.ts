/**
 * Implements the `etcdserverpb.Maintenance` service: operator requests to one member, such as status, defragmentation
 * and snapshots, and the cluster-wide alarms.
 */
import type { Distribution } from '@flotilla/base/metrics';
import { type Alarm, toRpcError } from '@flotilla/mvcc';
import {
  type Handlers,
  RpcError,
  StatusCode,
  clampInteger,
  etcdserverpb,
  fromUnsignedId,
  type maintenanceService,
  toId,
} from '@flotilla/wire';
import { clusterLevel, serverVersion, storageVersion } from '../cluster/version.ts';
import type { Member } from '../member/member.ts';
import { snapshotBlobs } from '../member/snapshot-file.ts';
import { isLearner } from './learner-rules.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderMaker, requireAnswer } from './response-header.ts';

type AlarmMember = etcdserverpb.AlarmMember.$Properties;

export function maintenanceHandlers(member: Member): Handlers<typeof maintenanceService> {
  const header = createHeaderMaker(member);
  return {
    Status(_request, context) {
      requireLeader(member, context);
      const { machine, raft, leadership, settings } = member;
      const { store, state } = machine;
      return {
        header: header(store.revision),
        version: serverVersion,
        storageVersion,
        dbSize: state.sizeBytes,
        dbSizeInUse: state.sizeInUseBytes,
        dbSizeQuota: settings.quotaBytes,
        leader: fromUnsignedId(leadership.leader),
        raftIndex: raft.commit,
        raftTerm: raft.term,
        raftAppliedIndex: store.appliedIndex,
        errors: [...(leadership.known ? [] : ['etcdserver: no leader']), ...store.alarms.list().map(alarmText)],
        isLearner: isLearner(member),
        downgradeInfo: { enabled: false },
      };
    },
    async MoveLeader(request, context) {
      requireLeader(member, context);
      await moveLeader(member, BigInt.asUintN(64, toId(request.targetID)));
      return {};
    },
    async Alarm(request, context) {
      requireLeader(member, context);
      const { machine, proposals, reads } = member;
      if (request.action === etcdserverpb.AlarmRequest.AlarmAction.GET) {
        await reads.confirm();
        return {
          header: header(machine.store.revision),
          alarms: machine.store.alarms.list(request.alarm).map(toMessage),
        };
      }
      const { response, revision } = requireAnswer(await proposals.submit('alarm', context.requestBytes));
      return { ...response, header: header(revision) };
    },
    async Defragment(_request, context) {
      requireLeader(member, context);
      await member.machine.state.defragment();
      return {};
    },
    async Hash(_request, context) {
      requireLeader(member, context);
      const { store, state } = member.machine;
      const outcome = await timed(member.metrics.hashSeconds, () => state.hash({ upTo: store.revision }));
      return { header: header(store.revision), hash: requireAnswer(outcome).response.everything };
    },
    async HashKV(request, context) {
      requireLeader(member, context);
      const { store, state } = member.machine;
      const asked = clampInteger(request.revision);
      if (asked > store.revision) throw toRpcError('futureRevision');
      const revision = asked > 0 ? asked : store.revision;
      const outcome = await timed(member.metrics.revisionsHashSeconds, () =>
        state.hash({ upTo: revision, isCompacted: true }),
      );
      const { response } = requireAnswer(outcome);
      return {
        header: header(store.revision),
        // An empty store hashes to 0, which JSON omits. Scripts expect the field, because etcd's hash of it is not 0.
        hash: response.revisions === 0 ? 1 : response.revisions,
        compact_revision: response.compactRevision,
        hash_revision: response.revision,
      };
    },
    Snapshot(_request, context) {
      requireLeader(member, context);
      return streamSnapshot(member);
    },
    Downgrade(request, context) {
      requireLeader(member, context);
      checkDowngrade(request);
      return { header: header(member.machine.store.revision), version: clusterLevel };
    },
  };
}

function toMessage({ memberId, type }: Alarm): AlarmMember {
  return { memberID: fromUnsignedId(memberId), alarm: type };
}

async function timed<T>(seconds: Distribution, work: () => Promise<T>): Promise<T> {
  const startedMs = performance.now();
  const result = await work();
  seconds.observe((performance.now() - startedMs) / 1000);
  return result;
}

/** Formats an alarm in protobuf's text format, as etcd does in a Status response. */
function alarmText({ memberId, type }: Alarm): string {
  return `memberID:${memberId} alarm:${etcdserverpb.AlarmType[type]} `;
}

async function moveLeader(
  { handover, leadership, electionTimeoutMs, settings }: Member,
  target: bigint,
): Promise<void> {
  if (!leadership.leads) throw toRpcError('notLeader');
  if (target === settings.membership.self.id) return;
  switch (await handover.to(target, electionTimeoutMs)) {
    case 'done':
      return;
    case 'notLeader':
      throw toRpcError('notLeader');
    case 'badTransferee':
      throw toRpcError('badLeaderTransferee');
    case 'unreachable':
    case 'timedOut':
      throw toRpcError('timeoutLeaderTransfer');
  }
}

const { VALIDATE, ENABLE, CANCEL } = etcdserverpb.DowngradeRequest.DowngradeAction;

/**
 * Flotilla has no earlier minor version, so no downgrade target is valid. Cancelling succeeds although no downgrade is in
 * progress, as it does since etcd 3.6 (`v3_server.go`).
 * @throws RpcError for any action but CANCEL.
 */
function checkDowngrade({ action, version }: etcdserverpb.DowngradeRequest): void {
  switch (action) {
    case VALIDATE:
    case ENABLE:
      throw toRpcError(isVersion(version) ? 'invalidDowngradeVersion' : 'wrongDowngradeVersionFormat');
    case CANCEL:
      return;
    default:
      throw new RpcError(StatusCode.UNKNOWN, 'etcdserver: unknown method');
  }
}

/**
 * Returns true for a version such as `3.6` or `3.6.0`. The three-part form may have a semver prerelease and build
 * suffix.
 */
function isVersion(text: string): boolean {
  return /^\d+\.\d+(\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?)?$/.test(text);
}

async function* streamSnapshot({ machine }: Member): AsyncGenerator<etcdserverpb.SnapshotResponse.$Properties, void> {
  for await (const { blob, remainingBytes } of snapshotBlobs(machine)) {
    yield { remaining_bytes: remainingBytes, blob, version: storageVersion };
  }
}
