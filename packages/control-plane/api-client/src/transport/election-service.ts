/**
 * The client of the `flotilla.v1.Lease` and `flotilla.v1.Election` services, limited to the calls that the leader
 * elector needs. The wire messages are etcd's. Lease IDs and revisions are converted from and to their wire types only
 * in this file.
 */
import {
  type CallOptions as RpcOptions,
  type Channel,
  connectService,
  flotillaElectionService,
  flotillaLeaseService,
  fromId,
  isRpcError,
  toId,
  toSafeInteger,
} from '@flotilla/wire';
import { assert, decodeUtf8, yieldToEventLoop } from '@flotilla/base';
import type { CallOptions, Fence } from './transport.ts';

/** The result of a campaign that the candidate has won. */
export interface CampaignResult {
  /**
   * The fencing token: the leader's election key and the revision at which that key was created, when the candidate
   * entered the election.
   */
  readonly fence: Fence;
  /**
   * The store revision at which the server saw that this candidate was the leader. All writes of earlier leaders
   * precede this revision.
   */
  readonly electedRevision: number;
  /**
   * The create revision of the previous winner's election key. It is 0 if there was no previous winner, or if the
   * server has no record of one.
   */
  readonly previousCreateRevision: number;
}

/**
 * The address and credentials of an API server connection, as plain data. Another thread can use them to call the same
 * server as the same user.
 */
export interface GrpcAccess {
  /** The address of the API server, as `host:port`. */
  readonly target: string;
  /** The CA certificate, the client certificate and the client key, in PEM format. */
  readonly tls?:
    | {
        readonly ca: string | Uint8Array;
        readonly cert?: string | Uint8Array;
        readonly key?: string | Uint8Array;
        readonly serverName?: string;
      }
    | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

export interface ElectionService {
  /**
   * Creates a lease.
   * @returns the lease's ID and the TTL that the server granted, which may be longer than the requested TTL
   */
  grant(ttlSeconds: number, options: CallOptions): Promise<{ readonly lease: bigint; readonly ttlSeconds: number }>;
  revoke(lease: bigint, options: CallOptions): Promise<void>;
  /**
   * Sends one keep-alive for each item of `ticks`. For each response it yields the lease's remaining TTL in seconds, or
   * 0 if the lease no longer exists.
   */
  keepAlive(lease: bigint, ticks: AsyncIterable<void>, options: CallOptions): AsyncIterable<number>;
  /**
   * Enters the election, and resolves when this candidate is the leader. After a lost connection the call can be
   * retried with the same lease.
   */
  campaign(candidate: Candidate, options: CallOptions): Promise<CampaignResult>;
  /** Returns the current leader of an election, or undefined if the election has no candidates. */
  readLeader(name: string, options: CallOptions): Promise<Candidate | undefined>;
  /**
   * Returns the address and credentials with which another thread can call the same server. This function is absent if
   * the server can't be reached from another thread.
   */
  readonly access?: () => GrpcAccess;
}

export interface Candidate {
  /** The name of the election, e.g. `kube-scheduler`. */
  readonly name: string;
  readonly identity: string;
  readonly lease: bigint;
}

/**
 * Makes gRPC calls with the transport's credentials and timeout, and converts gRPC errors to the client's error types.
 */
export interface GrpcCalls {
  /**
   * Makes a unary call.
   * @param timed whether the transport's timeout applies. It is false for a campaign, which blocks for as long as
   *   another candidate is the leader.
   */
  unary<T>(options: CallOptions, timed: boolean, send: (rpc: RpcOptions) => Promise<T>): Promise<T>;
  stream<T>(options: CallOptions, open: (rpc: RpcOptions) => AsyncIterable<T>): AsyncIterable<T>;
}

export function grpcElections(channel: Channel, calls: GrpcCalls, access: () => GrpcAccess): ElectionService {
  const leases = connectService(channel, flotillaLeaseService);
  const elections = connectService(channel, flotillaElectionService);

  return {
    access,
    async grant(ttlSeconds, options) {
      const { ID, TTL } = await calls.unary(options, true, (rpc) => leases.LeaseGrant({ TTL: ttlSeconds }, rpc));
      return { lease: toId(ID), ttlSeconds: toSafeInteger(TTL) };
    },
    async revoke(lease, options) {
      await calls.unary(options, true, (rpc) => leases.LeaseRevoke({ ID: fromId(lease) }, rpc));
    },
    async *keepAlive(lease, ticks, options) {
      const request = { ID: fromId(lease) };
      const answers = calls.stream(options, (rpc) => leases.LeaseKeepAlive(each(ticks, request), rpc));
      for await (const { TTL } of answers) yield toSafeInteger(TTL);
    },
    async campaign({ name, identity, lease }, options) {
      const request = { name: Buffer.from(name), lease: fromId(lease), value: Buffer.from(identity) };
      const { header, leader, previous_rev } = await calls.unary(options, false, (rpc) =>
        elections.Campaign(request, rpc),
      );
      assert(leader !== null && leader !== undefined, 'a won campaign names its leader key');
      // When a candidate wins, the server sends a bookmark on each of its watches, to advance its informer caches.
      // Bookmarks that arrived in the same socket read as this response have not reached the informer caches yet, so
      // yield to the event loop first.
      await yieldToEventLoop();
      return {
        fence: { key: Uint8Array.from(leader.key ?? []), createRevision: toSafeInteger(leader.rev) },
        electedRevision: toSafeInteger(header?.revision),
        previousCreateRevision: toSafeInteger(previous_rev),
      };
    },
    async readLeader(name, options) {
      const found = await calls.unary(options, true, (rpc) =>
        elections.Leader({ name: Buffer.from(name) }, rpc).catch((error: unknown) => {
          // oxlint-disable-next-line mechanisms/no-error-text -- etcd's election protocol defines this text
          if (isRpcError(error) && error.message.includes('election: no leader')) return undefined;
          throw error;
        }),
      );
      const kv = found?.kv;
      return kv ? { name, identity: decodeUtf8(kv.value), lease: toId(kv.lease) } : undefined;
    },
  };
}

async function* each<T>(ticks: AsyncIterable<void>, request: T): AsyncIterable<T> {
  for await (const _ of ticks) yield request;
}
