/**
 * The lessor tracks when leases expire. Only the leader's lessor is primary, and only a primary lessor decides that a
 * lease has expired. Even then, the lease ends only when the member proposes and applies a revoke entry. Times come
 * from this member's monotonic clock.
 *
 * A lease must not get its full TTL again from each new leader. So the leader writes a checkpoint of the remaining time
 * to the log whenever that time has dropped by one checkpoint interval (`checkpointStepMs`). This is called a
 * _lowering_. Renewing a lowered lease waits until the full TTL is in the log again, because otherwise the next leader
 * would expire the lease earlier than promised.
 *
 * Invariants:
 * - While the lessor is primary, every lease has an expiry time.
 * - An expired lease is never renewed, so it cannot stay alive for one client after another client has seen it expire.
 * - A lease without a lowering has its full TTL in the log, whether or not this leader's pending proposals commit.
 */
import { type Clock, type Randomness, assert } from '@flotilla/base';
import { clampInteger, etcdserverpb, fromId, toId } from '@flotilla/wire';
import type { Lease } from '../mvcc/lease-table.ts';
import type { LeaseRemainder } from '../requests/lease-checkpoint.ts';
import { StateMachine } from '../state-machine.ts';
import type { Store } from '../store.ts';
import { DueQueue } from './due-queue.ts';

interface LessorOptions {
  readonly clock: Clock;
  /** Called for each lease that is granted, on every member. */
  readonly onGranted?: ((lease: Lease) => void) | undefined;
  readonly onRevoked?: (() => void) | undefined;
}

/**
 * The result of a renewal: the granted TTL in seconds, or the reason why the lease was not renewed. See {@link
 * Lessor.renew}.
 */
export type Renewal = number | 'notFound' | 'expired' | 'lowered' | 'notPrimary';

export interface Lessor {
  readonly isPrimary: boolean;
  /**
   * Makes this lessor primary. Each lease gets the remaining time recorded in the log plus `extendMs`, so that no lease
   * expires merely because the cluster had no leader.
   */
  promote(options: { extendMs: number }): void;
  demote(): void;
  /**
   * Renews a lease and returns its granted TTL in seconds. If the lease is not renewed, returns the reason:
   * - `notFound`: the lease does not exist.
   * - `expired`: the lease is being revoked. Wait for {@link revoked} and respond with TTL 0.
   * - `lowered`: the log may record less than the full TTL. Checkpoint the full TTL, call {@link restored} and retry.
   * - `notPrimary`: this lessor is not primary.
   */
  renew(id: bigint): Renewal;
  /**
   * Keeps a lease that has not expired for another TTL, without promising that to anyone. Call it when a renewal arrives,
   * so that the lease does not expire while a slow quorum confirms the renewal.
   */
  hold(id: bigint): void;
  /**
   * Returns the whole seconds until a lease expires, at least 0. Returns undefined if the lease is unknown, or if this
   * lessor (lease manager) is not the primary one, which runs on the leader.
   */
  remainingSeconds(id: bigint): number | undefined;
  /** Returns the monotonic time at which a lease expires, or 0 if this lessor is not primary. */
  expiryMs(id: bigint): number;
  /** Returns the IDs of up to `limit` expired leases. A lease that has been returned is not returned again for 3 s. */
  expired(nowMs: number, limit: number): readonly bigint[];
  /**
   * Returns up to `limit` leases that need a checkpoint, with their current remaining time. A lease needs one if its
   * remaining time will have dropped by {@link checkpointStepMs} within `withinMs`. The caller proposes the
   * checkpoints. A lease is not returned again until its checkpoint has been applied and its remaining time has dropped
   * further, or 3 s have passed.
   */
  fallen(nowMs: number, options: { readonly withinMs: number; readonly limit: number }): readonly LeaseRemainder[];
  /** Like {@link fallen}, but returns every lease that has less time left than its last checkpoint says. */
  allFallen(nowMs: number): readonly LeaseRemainder[];
  /**
   * Returns a number that identifies the lease's latest checkpoint of a remaining time below its full TTL. Returns
   * undefined if the Raft log records the full TTL.
   */
  lowering(id: bigint): number | undefined;
  /**
   * Records that the lease's full TTL is in the log again. Pass the number that the method `lowering` returned. If
   * `fallen` or `allFallen` has returned the lease for another checkpoint since that call, this method does nothing.
   */
  restored(id: bigint, lowering: number): void;
  /** Resolves when the lease is revoked, this lessor is demoted, or `signal` is aborted. */
  revoked(id: bigint, signal?: AbortSignal): Promise<void>;
  /** Stops observing the store's leases, and resolves all pending `revoked` promises. */
  close(): void;
}

/**
 * Maximum number of leases that may expire per second after a leader change. It is three quarters of etcd's revocation
 * rate of 1,000 per second.
 */
const expiriesPerSecond = 750;
const proposeAgainMs = 3000;

/**
 * Returns the checkpoint interval of a lease in milliseconds: 40 % of its TTL, and at least a second. The remaining
 * time is checkpointed whenever it has dropped by this interval, so a leader change extends the lease by at most that
 * much. Clients renew a lease every third of its TTL, so an interval shorter than that would add two log entries to
 * every renewal.
 */
export function checkpointStepMs({ ttlSeconds }: Pick<Lease, 'ttlSeconds'>): number {
  return Math.max(1000, ttlSeconds * 400);
}

// oxlint-disable-next-line max-lines-per-function -- one table of leases, whose methods share its invariants
export function createLessor(store: Store, { clock, onGranted, onRevoked }: LessorOptions): Lessor {
  assert(store instanceof StateMachine, 'a lessor needs a store of this package');
  const { leaseTable } = store;
  const expiriesMs = new Map<bigint, number>();
  /**
   * The queues of upcoming expiries and checkpoints. Renewals do not update these queues. Instead, a lease that is
   * dequeued too early is queued again with its current due time.
   */
  const expiries = new DueQueue();
  const checkpoints = new DueQueue();
  const lowerings = new Map<bigint, number>();
  let lastLowering = 0;
  const waiters = new Map<bigint, Set<() => void>>();
  let isPrimary = false;

  const setExpiry = (id: bigint, atMs: number): void => {
    expiriesMs.set(id, atMs);
    expiries.set(id, atMs);
  };
  const checkpointAtMs = (lease: Lease): number =>
    (expiriesMs.get(lease.id) ?? 0) - lease.remainingMs + checkpointStepMs(lease);
  /**
   * Records that a lease's remaining time is about to be checkpointed to the Raft log. From then on, the time in the
   * log may be less than the lease's full TTL. Returns the remaining time to checkpoint.
   */
  const lower = (id: bigint, nowMs: number): LeaseRemainder => {
    lowerings.set(id, ++lastLowering);
    checkpoints.set(id, nowMs + proposeAgainMs);
    return { id, remainingMs: Math.ceil((expiriesMs.get(id) ?? nowMs) - nowMs) };
  };
  const forgetTimes = (): void => {
    expiriesMs.clear();
    expiries.clear();
    checkpoints.clear();
    lowerings.clear();
  };
  const release = (id: bigint): void => {
    for (const resolve of waiters.get(id) ?? []) resolve();
    waiters.delete(id);
  };
  const unfollow = leaseTable.observe({
    granted(lease) {
      onGranted?.(lease);
      if (!isPrimary) return;
      setExpiry(lease.id, clock.monotonicMs() + lease.remainingMs);
      checkpoints.set(lease.id, checkpointAtMs(lease));
    },
    checkpointed(lease) {
      if (isPrimary) checkpoints.set(lease.id, checkpointAtMs(lease));
    },
    revoked(id) {
      onRevoked?.();
      expiriesMs.delete(id);
      expiries.delete(id);
      checkpoints.delete(id);
      lowerings.delete(id);
      release(id);
    },
  });

  return {
    get isPrimary() {
      return isPrimary;
    },
    promote({ extendMs }) {
      isPrimary = true;
      forgetTimes();
      const now = clock.monotonicMs();
      const leases = leaseTable.list();
      const due = leases.map(({ id, remainingMs }) => ({ id, atMs: now + remainingMs + extendMs }));
      for (const { id, atMs } of spread(due)) setExpiry(id, atMs);
      for (const lease of leases) {
        checkpoints.set(lease.id, checkpointAtMs(lease));
        if (lease.remainingMs < lease.ttlSeconds * 1000) lowerings.set(lease.id, ++lastLowering);
      }
    },
    demote() {
      isPrimary = false;
      forgetTimes();
      for (const id of waiters.keys()) release(id);
    },
    renew(id) {
      if (!isPrimary) return 'notPrimary';
      const lease = leaseTable.get(id);
      if (!lease) return 'notFound';
      const now = clock.monotonicMs();
      if ((expiriesMs.get(id) ?? 0) <= now) return 'expired';
      if (lowerings.has(id)) return 'lowered';
      expiriesMs.set(id, now + lease.ttlSeconds * 1000);
      return lease.ttlSeconds;
    },
    hold(id) {
      const [lease, expiryMs = 0, now] = [leaseTable.get(id), expiriesMs.get(id), clock.monotonicMs()];
      if (lease && expiryMs > now) expiriesMs.set(id, Math.max(expiryMs, now + lease.ttlSeconds * 1000));
    },
    remainingSeconds(id) {
      const atMs = expiriesMs.get(id);
      return atMs === undefined ? undefined : Math.max(0, Math.floor((atMs - clock.monotonicMs()) / 1000));
    },
    expiryMs: (id) => expiriesMs.get(id) ?? 0,
    expired(nowMs, limit) {
      const found: bigint[] = [];
      while (found.length < limit) {
        const id = expiries.take(nowMs);
        if (id === undefined) break;
        const expiryMs = expiriesMs.get(id) ?? 0;
        expiries.set(id, expiryMs > nowMs ? expiryMs : nowMs + proposeAgainMs);
        if (expiryMs <= nowMs) found.push(id);
      }
      return found;
    },
    fallen(nowMs, { withinMs, limit }) {
      const found: LeaseRemainder[] = [];
      while (found.length < limit) {
        const id = checkpoints.take(nowMs + withinMs);
        if (id === undefined) break;
        const lease = leaseTable.get(id);
        // An expired lease needs no checkpoint, because it is about to be revoked.
        if (!lease || (expiriesMs.get(id) ?? 0) <= nowMs) continue;
        const atMs = checkpointAtMs(lease);
        if (atMs > nowMs + withinMs) checkpoints.set(id, atMs);
        else found.push(lower(id, nowMs));
      }
      return found;
    },
    allFallen(nowMs) {
      const isFallen = ({ id, remainingMs }: Lease): boolean => {
        const leftMs = (expiriesMs.get(id) ?? 0) - nowMs;
        return leftMs > 0 && Math.ceil(leftMs) < remainingMs;
      };
      return leaseTable
        .list()
        .filter(isFallen)
        .map(({ id }) => lower(id, nowMs));
    },
    lowering: (id) => lowerings.get(id),
    restored(id, lowering) {
      if (lowerings.get(id) === lowering) lowerings.delete(id);
    },
    revoked(id, signal) {
      if (!isPrimary || !leaseTable.get(id) || signal?.aborted === true) return Promise.resolve();
      return new Promise((resolve) => {
        const set = waiters.get(id) ?? new Set();
        waiters.set(id, set.add(resolve));
        signal?.addEventListener(
          'abort',
          () => {
            set.delete(resolve);
            resolve();
          },
          { once: true },
        );
      });
    },
    close() {
      unfollow();
      for (const id of waiters.keys()) release(id);
    },
  };
}

interface Due {
  readonly id: bigint;
  readonly atMs: number;
}

/** Postpones expiry times so that at most `expiriesPerSecond` leases expire in any one second. */
function spread(expiries: readonly Due[]): Due[] {
  const sorted = [...expiries].sort((a, b) => a.atMs - b.atMs);
  const slotMs = 1000 / expiriesPerSecond;
  let windowMs = -Infinity;
  let inWindow = 0;
  return sorted.map(({ id, atMs }) => {
    // A rate-limit window lasts one second, or longer if its expiries need more time at the maximum rate.
    if (atMs >= windowMs + Math.max(1000, inWindow * slotMs)) {
      windowMs = atMs;
      inWindow = 0;
    }
    inWindow++;
    return { id, atMs: inWindow <= expiriesPerSecond ? atMs : Math.max(atMs, windowMs + inWindow * slotMs) };
  });
}

/**
 * Returns the minimum lease TTL in seconds, which is one and a half election timeouts, rounded up.
 * @param heartbeatMs the duration of one Raft tick
 */
export function minLeaseTtlSeconds(options: { electionTicks: number; heartbeatMs: number }): number {
  return Math.ceil((Math.floor((3 * options.electionTicks) / 2) * options.heartbeatMs) / 1000);
}

/**
 * Fills in a LeaseGrant request before it is proposed, so that every member applies the same grant. It raises the TTL
 * to the minimum, and picks a random positive 63-bit ID if the client did not specify one.
 */
export function completeLeaseGrant(
  request: etcdserverpb.LeaseGrantRequest.$Properties,
  options: { minTtlSeconds: number; randomness: Randomness; isTaken(id: bigint): boolean },
): etcdserverpb.LeaseGrantRequest.$Properties {
  assert(options.minTtlSeconds >= 1, 'a lease lives for at least a second');
  let id = toId(request.ID);
  while (id === 0n || (toId(request.ID) === 0n && options.isTaken(id))) id = drawId(options.randomness);
  return { TTL: Math.max(options.minTtlSeconds, clampInteger(request.TTL)), ID: fromId(id) };
}

function drawId(randomness: Randomness): bigint {
  return Buffer.from(randomness.bytes(8)).readBigUInt64BE() & 0x7fff_ffff_ffff_ffffn;
}
