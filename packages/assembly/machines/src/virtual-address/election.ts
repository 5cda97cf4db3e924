/**
 * Runs the leader election for the virtual address's Lease. Every read and renewal goes through this server's own API
 * server, which proves that this API server works.
 */
import { leases } from '@flotilla/api';
import { type ApiClient, isAlreadyExists, isConflict, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, errorMessageOf, repeat } from '@flotilla/base';
import type { LeaseView } from './holder.ts';
import { leaseDurationMs, mayWriteLease, renewEveryMs, renewedLease, virtualAddressLease } from './lease.ts';

export interface ElectionOptions {
  readonly api: ApiClient;
  readonly nodeName: string;
  readonly isHealthy: () => boolean;
  /**
   * Returns the MAC address of another machine that keeps answering ARP requests for the virtual address, if there is
   * one.
   */
  readonly rival: () => string | undefined;
  /** Called when this server has acquired or lost the Lease. */
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Election {
  view(): LeaseView;
  /** Competes for the Lease and renews it until the signal is aborted. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

/**
 * The bounds of the timeout for one election round. The timeout starts short, because a request may hang while the
 * store elects a leader, and grows on a machine where requests are slow.
 */
const [roundLimitMinMs, roundLimitMaxMs] = [2_000, 30_000];

export function createElection(options: ElectionOptions): Election {
  const { nodeName, onChange, clock, logger } = options;
  const resource = options.api.resource(leases);
  let seen: { readonly version: string | undefined; readonly sinceMs: number } | undefined;
  let failedMs = -Infinity;
  let ownUntilMs = -Infinity;
  let isForeign = false;
  let isRevocable = false;

  const view = (): LeaseView => {
    if (isForeign) return 'foreign';
    if (clock.monotonicMs() >= ownUntilMs) return 'unknown';
    return isRevocable ? 'revocable' : 'own';
  };
  const round = async (signal: AbortSignal): Promise<void> => {
    const lease = await unlessNotFound(resource.get(virtualAddressLease, { signal }));
    const [nowMs, version, isHealthy] = [clock.monotonicMs(), lease?.metadata.resourceVersion, options.isHealthy()];
    if (!seen || seen.version !== version) seen = { version, sinceMs: nowMs };
    if (lease?.spec?.holderIdentity !== nodeName) ownUntilMs = -Infinity;
    isForeign = ![nodeName, ''].includes(lease?.spec?.holderIdentity ?? '');
    const ages = { unchangedForMs: nowMs - seen.sinceMs, readableForMs: nowMs - failedMs };
    if (!mayWriteLease(lease, { nodeName, isHealthy, ...ages })) return;
    const next = renewedLease(lease, { nodeName, isHealthy, rival: options.rival(), wallMs: clock.wallMs() });
    // An unhealthy server marks the Lease as degraded, which lets a healthy server take it over. `isRevocable` is set
    // before the write, because the write may succeed even if its response never arrives.
    isRevocable ||= !isHealthy;
    try {
      await (lease ? resource.update(next, { signal }) : resource.create(next, { signal }));
    } catch (error) {
      if (isConflict(error) || isAlreadyExists(error)) return;
      throw error;
    }
    // This expiry is safe because other servers measure the Lease's duration from a later moment, when they first see
    // this write.
    [ownUntilMs, isForeign, isRevocable] = [nowMs + leaseDurationMs, false, !isHealthy];
  };

  return {
    view,
    async run(signal) {
      let [limitMs, isFailing] = [roundLimitMinMs, false];
      const timedRound = async () => {
        const [startedMs, before, over] = [clock.monotonicMs(), view(), new AbortController()];
        const abort = (): void => over.abort();
        const timer = clock.after(limitMs, abort);
        signal.addEventListener('abort', abort);
        const reason = await round(over.signal).then(() => undefined, errorMessageOf);
        signal.removeEventListener('abort', abort);
        timer.cancel();
        if (reason !== undefined && !isFailing && !signal.aborted)
          logger.warn('failed to read or renew the Lease of the virtual address', { reason });
        isFailing = reason !== undefined;
        if (isFailing) failedMs = clock.monotonicMs();
        if (view() !== before) onChange();
        const tookMs = clock.monotonicMs() - startedMs;
        limitMs = Math.min(Math.max(roundLimitMinMs, 3 * tookMs), roundLimitMaxMs);
        return { delayMs: Math.max(0, renewEveryMs - tookMs) };
      };
      await repeat(timedRound, { clock, signal, periodMs: renewEveryMs });
    },
  };
}
