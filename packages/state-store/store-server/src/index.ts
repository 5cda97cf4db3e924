/**
 * The public API of the package that implements one member of the replicated store. A member drives Raft and the
 * key-value store, talks to the other members, and serves the etcd v3 API, health checks and metrics.
 */
export { Authentication } from './auth/authentication.ts';
export {
  type Guards,
  clusterGuards,
  guardHandlers,
  kvGuards,
  leaseGuards,
  maintenanceGuards,
} from './services/auth-guard.ts';
export { type Store, startStore } from './store.ts';
export { gatewayRoutes } from './gateway/routes.ts';
export { type PortMux, openPortMux } from './http/port-mux.ts';
export { startAutoCompaction } from './driver/auto-compaction.ts';
export { Campaigning } from './driver/campaigning.ts';
export { CommitNotifier } from './driver/commit-notifier.ts';
export { startTicking } from './driver/ticking.ts';
export { Passes } from './driver/passes.ts';
export { Departure, type DepartureOptions } from './driver/departure.ts';
export { ReconfigurationRules, type ReconfigurationRulesOptions } from './driver/reconfiguration-rules.ts';
export { PeerList, type PeerListOptions } from './driver/peer-list.ts';
export { ForwardedProposals } from './driver/forwarded-proposals.ts';
export { Proposals } from './driver/proposals.ts';
export { type KnownCluster, settleMembership } from './bootstrap/joining.ts';
export { type Resolver, membersOfDomain } from './bootstrap/srv-records.ts';
export { type Membership, deriveMemberId } from './cluster/membership.ts';
export { type DataDirectory, openDataDirectory } from './log/data-directory.ts';
export type { DurableLog } from './log/durable-log.ts';
export type { FileWrite, Files, OpenFile } from './log/files.ts';
export { DiskLatency } from './log/disk-latency.ts';
export { Mailbox, mailboxBytes } from './log/mailbox.ts';
export { createMemoryFiles } from './log/memory-files.ts';
export { removeSpareSegments } from './log/segment-reserve.ts';
export { createSystemFiles } from './log/system-files.ts';
export { type Member, startMember } from './member/member.ts';
export type { MemberEnvironment } from './member/environment.ts';
export { type StoreMetrics, createStoreMetrics } from './metrics/metrics.ts';
export {
  type AutoCompactionRule,
  type StoreOptionValues,
  type StoreSettings,
  storeOptionTable,
  storeSettings,
} from './config/options.ts';
export { recoverStore } from './recover.ts';
export { readSnapshotEntries, restoreFromContent, restoreMember, saveKeys, saveSurvivor } from './restore.ts';
export { convertSnapshotForEtcd, snapshotStatus } from './member/snapshot-file.ts';
export { publishMemberAttributes } from './publishing.ts';
export { authHandlers } from './services/auth.ts';
export { clusterHandlers } from './services/cluster.ts';
export { electionHandlers } from './services/election.ts';
export { kvHandlers } from './services/kv.ts';
export { rejectedByLearners } from './services/learner-rules.ts';
export { leaseHandlers } from './services/lease.ts';
export { localClient } from './services/local-client.ts';
export { lockHandlers } from './services/lock.ts';
export { maintenanceHandlers } from './services/maintenance.ts';
export { watchHandlers } from './services/watch.ts';
export type { StoreOptions } from './system-environment.ts';
export { createFrameEncoder, decodeFrame, decodeValue, encodeFrames, encodeValue } from './transport/frame.ts';
export { type GrpcTransportOptions, startGrpcTransport } from './transport/grpc-transport.ts';
export { peerHandlers } from './transport/peer-handlers.ts';
export { peerService } from './transport/peer-service.ts';
export {
  type Peer,
  type PeerReceiver,
  type PeerTransport,
  type SnapshotTransfer,
  introductionTimeoutMs,
} from './transport/transport.ts';
