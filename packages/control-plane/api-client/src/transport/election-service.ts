/**
 * `flotilla.v1.Lease` and `flotilla.v1.Election` as the elector needs them. The messages are etcd's; ids and revisions are
 * converted here and nowhere else.
 */
import { setImmediate as yieldTurn } from 'node:timers/promises';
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
import { assert, decodeUtf8 } from '@flotilla/base';
import type { CallOptions, Fence } from './transport.ts';

/** The result of a won campaign. */
export interface CampaignResult {
  /** The leader's key and its create revision, which is when the candidate entered the election. */
  readonly fence: Fence;
  /** The store revision at which the candidate was seen to lead. All writes of earlier leaders precede it. */
  readonly electedRevision: number;
  /** The create revision in the fence of the previous winner; 0 if there was none, or if the server does not know it. */
  readonly previousCreateRevision: number;
}

/** Plain data with which another thread can call the same API server as the same user. */
export interface GrpcAccess {
  /** `host:port`. */
  readonly target: string;
  /** Certificates and key in PEM. */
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
  /** @returns the lease's id and the TTL that the server granted, which may be longer than asked for. */
  grant(ttlSeconds: number, options: CallOptions): Promise<{ readonly lease: bigint; readonly ttlSeconds: number }>;
  revoke(lease: bigint, options: CallOptions): Promise<void>;
  /** Sends one keep-alive for each request that arrives; yields the remaining TTL in seconds, 0 when the lease is gone. */
  keepAlive(lease: bigint, ticks: AsyncIterable<void>, options: CallOptions): AsyncIterable<number>;
  /** Resolves once this candidate leads. With the same lease it may be repeated after a lost connection. */
  campaign(candidate: Candidate, options: CallOptions): Promise<CampaignResult>;
  /** Returns the candidate that leads an election, or undefined if the election has no candidates. */
  readLeader(name: string, options: CallOptions): Promise<Candidate | undefined>;
  /** Absent if the server can't be reached from another thread. */
  readonly access?: () => GrpcAccess;
}

export interface Candidate {
  /** The election, e.g. `kube-scheduler`. */
  readonly name: string;
  readonly identity: string;
  readonly lease: bigint;
}

/** Makes calls with the transport's credentials and timeout, and maps their errors. */
export interface GrpcCalls {
  /** @param timed whether the transport's timeout applies. A campaign waits for as long as another candidate leads. */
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
      // The server has sent a bookmark on each of the winner's watches. Those that came in the same read are still on their way to the caches.
      await yieldTurn();
      return {
        fence: { key: Uint8Array.from(leader.key ?? []), createRevision: toSafeInteger(leader.rev) },
        electedRevision: toSafeInteger(header?.revision),
        previousCreateRevision: toSafeInteger(previous_rev),
      };
    },
    async readLeader(name, options) {
      const found = await calls.unary(options, true, (rpc) =>
        elections.Leader({ name: Buffer.from(name) }, rpc).catch((error: unknown) => {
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
