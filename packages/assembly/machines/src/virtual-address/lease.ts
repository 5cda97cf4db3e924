/**
 * The Lease that says which server may take the virtual address, and the rules by which it changes hands. A candidate measures a Lease's
 * age on its own clock, from when it first saw that version.
 */
import { type Lease, leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';

export const virtualAddressLease = { namespace: 'kube-system', name: 'flotilla-virtual-address' } as const;

/** Annotations of the Lease, which its holder writes. */
export const leaseNotes = {
  /** Present while the holder's agent does not answer. Any healthy server may then take the Lease at once. */
  degraded: 'flotilla.dev/degraded',
  /** The hardware address of another machine that keeps answering for the virtual address. */
  rival: 'flotilla.dev/also-answered-by',
} as const;

export const leaseDurationMs = 7_000;
export const renewEveryMs = 1_000;
/** The head start of healthy servers, and that of the holder when the store has a quorum again. */
const headStartMs = 2_500;

export interface Candidacy {
  readonly nodeName: string;
  /** False while this server's agent, which has the proxy, does not answer. */
  readonly isHealthy: boolean;
  /** How long this server has seen the Lease unchanged. */
  readonly unchangedForMs: number;
  /** How long this server has been able to read the Lease without a failure. */
  readonly readableForMs: number;
}

/** True if this server may renew or take the Lease now. A server that is not healthy takes only a Lease that no other wants. */
export function mayWriteLease(lease: Lease | undefined, candidacy: Candidacy): boolean {
  const { nodeName, isHealthy, unchangedForMs, readableForMs } = candidacy;
  const holder = lease?.spec?.holderIdentity ?? '';
  if (holder === nodeName) return true;
  const delayMs = isHealthy ? 0 : headStartMs;
  if (holder === '') return unchangedForMs >= delayMs;
  if (isHealthy && lease?.metadata.annotations?.[leaseNotes.degraded] !== undefined) return true;
  return unchangedForMs >= leaseDurationMs + delayMs && readableForMs >= headStartMs;
}

interface Renewal extends Pick<Candidacy, 'nodeName' | 'isHealthy'> {
  readonly rival: string | undefined;
  readonly wallMs: number;
}

/** Returns the Lease with this server as its holder. */
export function renewedLease(old: Lease | undefined, { nodeName, isHealthy, rival, wallMs }: Renewal): Lease {
  const { holderIdentity, acquireTime, leaseTransitions = 0 } = old?.spec ?? {};
  const [now, isKept] = [microTimestamp(wallMs), holderIdentity === nodeName];
  const annotations = {
    ...(!isHealthy && { [leaseNotes.degraded]: 'true' }),
    ...(rival !== undefined && { [leaseNotes.rival]: rival }),
  };
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { ...(old?.metadata ?? virtualAddressLease), annotations },
    spec: {
      holderIdentity: nodeName,
      leaseDurationSeconds: leaseDurationMs / 1000,
      acquireTime: isKept ? (acquireTime ?? now) : now,
      renewTime: now,
      leaseTransitions: isKept || !old ? leaseTransitions : leaseTransitions + 1,
    },
  };
}

/** Lets another server take over at once, if this one has the Lease. Call it after the address has been removed. */
export async function releaseLease(api: ApiClient, nodeName: string, signal: AbortSignal): Promise<void> {
  const lease = await unlessNotFound(api.resource(leases).get(virtualAddressLease, { signal }));
  if (lease?.spec?.holderIdentity !== nodeName) return;
  await api.resource(leases).update({ ...lease, spec: { ...lease.spec, holderIdentity: '' } }, { signal });
}
