/**
 * Acquires and renews the coordination.k8s.io/v1 Lease object of an election, in the same way as client-go. Every
 * leader holds this Lease, whether or not it uses fencing, so a Flotilla candidate and a Kubernetes candidate never
 * lead at the same time.
 *
 * A candidate takes over another holder's Lease once it has seen no change for the Lease's duration, measured *on its
 * own clock*. The timestamps in the Lease are never compared with the local clock. A fenced leader need not wait for a
 * fenced predecessor, because the predecessor's writes already fail.
 */
import { type Lease, fencedRenewalAnnotation, leases, microTimestamp } from '@flotilla/api';
import { type NextRound, type Timer, errorMessageOf, repeat } from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import { isConflict, isLeaderFenced, isNotFound, unlessNotFound } from '../transport/errors.ts';
import type { ElectionOptions } from './election.ts';

export interface Acquisition {
  readonly lease: Lease;
  /** True if the Lease's previous writer was a holder that does not use fencing. */
  readonly followsUnfenced: boolean;
}

export interface Renewal {
  /** Returns the number of milliseconds until the next renewal. */
  delayMs(): number;
  /**
   * Milliseconds after its last successful renewal at which the leader steps down. Must be shorter than the Lease's
   * duration.
   */
  readonly deadlineMs: number;
}

/**
 * A lock that is backed by a Lease object. `acquire` and `hold` take the client of the current term, so that their
 * writes carry the term's fencing token.
 */
export interface LeaseLock {
  isHeldByAnother(signal: AbortSignal): Promise<boolean>;
  /** Reads the holder's identity. Returns undefined if there is no Lease. */
  holder(signal: AbortSignal): Promise<string | undefined>;
  /** Acquires or renews the Lease. Returns undefined while another candidate holds it. */
  acquire(client: ApiClient, signal: AbortSignal): Promise<Acquisition | undefined>;
  /** Renews the Lease until it is lost or the signal is aborted, and resolves with the reason. Never rejects. */
  hold(client: ApiClient, renewal: Renewal, signal: AbortSignal): Promise<string>;
  release(signal: AbortSignal): Promise<void>;
}

export interface LeaseLockOptions extends ElectionOptions {
  /** Returns the `leaseDurationSeconds` to set in the next write of the Lease. */
  readonly durationSeconds: () => number;
  readonly isFenced: boolean;
}

export function createLeaseLock(options: LeaseLockOptions): LeaseLock {
  const { name, leaseNamespace: namespace, identity, ttlSeconds, durationSeconds, isFenced, clock, logger } = options;
  const resource = options.client.resource(leases);
  const retryPeriodMs = (ttlSeconds * 1000) / 5;
  let observed: { readonly resourceVersion: string | undefined; readonly atMs: number } | undefined;
  /** The Lease as it was last written. Caching it lets the next renewal skip a read. */
  let written: Lease | undefined;
  let renewedMs = 0;

  const read = (signal: AbortSignal): Promise<Lease | undefined> =>
    unlessNotFound(resource.get({ namespace, name }, { signal }));

  const excludesUs = (lease: Lease | undefined): boolean => {
    if (!lease || (isFenced && hasFencedHolder(lease))) return false;
    const { resourceVersion } = lease.metadata;
    if (!observed || observed.resourceVersion !== resourceVersion)
      observed = { resourceVersion, atMs: clock.monotonicMs() };
    const { holderIdentity = '', leaseDurationSeconds = durationSeconds() } = lease.spec ?? {};
    if (holderIdentity === '' || holderIdentity === identity) return false;
    return clock.monotonicMs() < observed.atMs + leaseDurationSeconds * 1000;
  };

  const acquire: LeaseLock['acquire'] = async (client, signal) => {
    const startedMs = clock.monotonicMs();
    const cached = written;
    written = undefined;
    const old = cached ?? (await read(signal));
    if (excludesUs(old)) return undefined;
    const held = heldLease(old, options, clock.wallMs());
    const writer = client.resource(leases);
    try {
      written = await (old ? writer.update(held, { signal }) : writer.create(held, { signal }));
    } catch (error) {
      if (cached && (isConflict(error) || isNotFound(error))) return acquire(client, signal);
      throw error;
    }
    renewedMs = startedMs;
    return { lease: written, followsUnfenced: old !== undefined && !hasFencedHolder(old) };
  };

  return {
    isHeldByAnother: async (signal) => excludesUs(await read(signal)),
    holder: async (signal) => (await read(signal))?.spec?.holderIdentity,
    acquire,
    async hold(client, { delayMs, deadlineMs }, released) {
      const expired = new AbortController();
      const signal = AbortSignal.any([released, expired.signal]);
      const setDeadline = (): Timer => clock.after(renewedMs + deadlineMs - clock.monotonicMs(), () => expired.abort());
      let deadline = setDeadline();
      let isTaken = false;
      const renew = async (): Promise<NextRound> => {
        try {
          isTaken = !(await acquire(client, signal));
          if (isTaken) return 'stop';
          deadline.cancel();
          deadline = setDeadline();
          return { delayMs: delayMs() };
        } catch (error) {
          if (isLeaderFenced(error)) expired.abort();
          if (!signal.aborted)
            logger.debug('failed to renew the Lease', { election: name, reason: errorMessageOf(error) });
          return undefined;
        }
      };
      await repeat(renew, { clock, signal, initialDelayMs: delayMs(), periodMs: retryPeriodMs });
      deadline.cancel();
      if (isTaken) return 'another candidate holds the Lease';
      return released.aborted ? 'released' : 'failed to renew the Lease';
    },
    async release(signal) {
      written = undefined;
      const lease = await read(signal);
      if (lease?.spec?.holderIdentity !== identity) return;
      const spec = { holderIdentity: '', leaseDurationSeconds: 1, renewTime: microTimestamp(clock.wallMs()) };
      await resource.update({ ...lease, spec: { ...lease.spec, ...spec } }, { signal });
    },
  };
}

function hasFencedHolder({ metadata, spec }: Lease): boolean {
  return spec?.renewTime !== undefined && metadata.annotations?.[fencedRenewalAnnotation] === spec.renewTime;
}

/**
 * Returns a copy of the Lease with this candidate as its holder. `leaseTransitions` is incremented if the holder
 * changes.
 */
function heldLease(old: Lease | undefined, options: LeaseLockOptions, nowMs: number): Lease {
  const { name, leaseNamespace: namespace, identity, durationSeconds, isFenced } = options;
  const now = microTimestamp(nowMs);
  const metadata = old?.metadata ?? { name, namespace };
  const previous = old?.spec;
  const kept = previous?.holderIdentity === identity;
  const transitions = previous?.leaseTransitions ?? 0;
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: isFenced
      ? { ...metadata, annotations: { ...old?.metadata.annotations, [fencedRenewalAnnotation]: now } }
      : metadata,
    spec: {
      ...previous,
      holderIdentity: identity,
      leaseDurationSeconds: durationSeconds(),
      acquireTime: kept ? (previous.acquireTime ?? now) : now,
      renewTime: now,
      leaseTransitions: !old || kept ? transitions : transitions + 1,
    },
  };
}
