/** The results of the maintenance and cluster calls. */
import type { CallLimits, ResponseHeader } from './kv-shapes.ts';

export interface MemberStatus {
  readonly header: ResponseHeader;
  readonly version: string;
  readonly dbSizeBytes: number;
  readonly dbSizeInUseBytes: number;
  /** The member id of the leader, or 0n if there is no leader. */
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly isLearner: boolean;
}

export interface Member {
  readonly id: bigint;
  /** The member's name, or an empty string if it has never started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface Maintenance {
  /**
   * Returns the status of one member, without failover.
   * @param endpoint the client endpoint to query, or undefined for the endpoint currently in use
   */
  status(endpoint: string | undefined, limits?: CallLimits): Promise<MemberStatus>;
  /** Streams one member's snapshot file, as `etcdctl snapshot save` writes it. It has no timeout. */
  snapshot(endpoint: string, options?: Pick<CallLimits, 'signal'>): AsyncIterable<Uint8Array>;
}

export interface Cluster {
  memberList(options?: CallLimits & { linearizable?: boolean }): Promise<readonly Member[]>;
  /**
   * Adds a member to the cluster.
   * @returns the id of the new member
   */
  memberAdd(member: Pick<Member, 'peerUrls' | 'isLearner'>, limits?: CallLimits): Promise<bigint>;
  /**
   * Removes a member from the cluster.
   * @throws OperatingError `ETCD_MEMBER_NOT_FOUND` if there is no such member.
   */
  memberRemove(id: bigint, limits?: CallLimits): Promise<void>;
  memberUpdate(member: Pick<Member, 'id' | 'peerUrls'>, limits?: CallLimits): Promise<void>;
  /** Makes a learner a voter. It must have caught up with the leader. */
  memberPromote(id: bigint, limits?: CallLimits): Promise<void>;
}
