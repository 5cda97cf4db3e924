/** The parameters and results of the lease calls. */
import type { CallLimits, ResponseHeader } from './kv-shapes.ts';

export interface LeaseGrant {
  readonly header: ResponseHeader;
  readonly id: bigint;
  /** The TTL that the server granted; never less than its minimum. */
  readonly ttlSeconds: number;
}

export interface LeaseTimeToLive {
  readonly header: ResponseHeader;
  readonly id: bigint;
  /** Remaining TTL in whole seconds; -1 if the lease does not exist. */
  readonly ttlSeconds: number;
  readonly grantedTtlSeconds: number;
  /** The keys attached to the lease. Empty unless the `keys` option was set. */
  readonly keys: readonly Uint8Array[];
}

export interface LeaseRenewal {
  readonly header: ResponseHeader;
  /** The lease's full TTL in seconds, or 0 if the lease no longer exists. */
  readonly ttlSeconds: number;
}

/**
 * Why a lease is considered lost: `expired` if a server reported it, `unconfirmed` if no renewal was confirmed within
 * the TTL, so that the lease may have expired.
 */
export type LeaseLoss = 'expired' | 'unconfirmed';

export interface KeepAliveOptions {
  readonly signal?: AbortSignal;
  /**
   * The lease's granted TTL in seconds. If set, the lease keeper reports `unconfirmed` when this much time passes after
   * the keeper starts without a successful renewal. If unset, the keeper has no such deadline until its first renewal
   * succeeds.
   */
  readonly ttlSeconds?: number;
  /** Milliseconds until the first renewal. Default: 0. */
  readonly delayMs?: number;
  /** Called after each confirmed renewal, with the monotonic time at which it was sent. */
  readonly onRenewed?: (sentMs: number) => void;
}

/** Renews one lease every third of its TTL, through whichever member responds. */
export interface LeaseKeeper {
  readonly id: bigint;
  /** Aborted when the lease is lost. Closing the keeper does not abort it. */
  readonly lost: AbortSignal;
  /** Resolves with the reason when the lease is lost, or with undefined if the keeper was closed first. Never rejects. */
  readonly ended: Promise<LeaseLoss | undefined>;
  /** Stops renewing the lease, without revoking it. Idempotent. */
  close(): Promise<void>;
}

export interface Lease {
  /**
   * Grants a new lease.
   * @param request if `id` is 0n or absent, the server picks the id.
   */
  grant(request: { ttlSeconds: number; id?: bigint }, limits?: CallLimits): Promise<LeaseGrant>;
  /**
   * Deletes the lease and its keys.
   * @throws OperatingError `ETCD_LEASE_NOT_FOUND` if the lease does not exist.
   */
  revoke(id: bigint, limits?: CallLimits): Promise<void>;
  timeToLive(id: bigint, options?: CallLimits & { keys?: boolean }): Promise<LeaseTimeToLive>;
  /** Ids of all leases. */
  list(limits?: CallLimits): Promise<readonly bigint[]>;
  /** Renews the lease once. */
  keepAliveOnce(id: bigint, limits?: CallLimits): Promise<LeaseRenewal>;
  /** Renews the lease until it is lost or the keeper is closed. */
  keepAlive(id: bigint, options?: KeepAliveOptions): LeaseKeeper;
}
