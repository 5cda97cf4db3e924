/**
 * Defines the Lease that decides which server may hold the virtual address, and the rules for taking it over. A
 * candidate measures the Lease's age on its own clock, from the moment that it first saw the current resourceVersion.
 */
import { type Annotation, type Lease, leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';

export const virtualAddressLease = { namespace: 'kube-system', name: 'flotilla-virtual-address' } as const;

/** The keys of the annotations that the current holder writes on the Lease. */
export const leaseNotes = {
  /**
   * The annotation that is set while the agent process on the server that holds the virtual address is not responding.
   * Any healthy server may then take over the Lease immediately.
   */
  degraded: 'flotilla.dev/degraded' satisfies Annotation<{
    on: 'Lease';
    namespace: 'kube-system';
    value: 'boolean';
    writer: 'administrator';
    isPublic: false;
  }>,
  /** The MAC address of another machine that keeps answering ARP requests for the virtual address. */
  rival: 'flotilla.dev/also-answered-by' satisfies Annotation<{
    on: 'Lease';
    namespace: 'kube-system';
    value: 'text';
    writer: 'administrator';
    isPublic: false;
  }>,
} as const;

export const leaseDurationMs = 7_000;
export const renewEveryMs = 1_000;
/**
 * How much longer an unhealthy server waits than a healthy one before it takes the Lease. It is also the time that the
 * holder gets to renew the Lease after the store has regained its quorum.
 */
const headStartMs = 2_500;

export interface Candidacy {
  readonly nodeName: string;
  /** False while this server's agent process, which runs the Service proxy, is not responding. */
  readonly isHealthy: boolean;
  /** How long this server has seen the Lease unchanged. */
  readonly unchangedForMs: number;
  /** How long this server has been able to read the Lease without a failure. */
  readonly readableForMs: number;
}

/**
 * Returns true if this server may renew or take over the Lease now. An unhealthy server waits longer, so it only takes
 * a Lease that no healthy server has taken.
 */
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

/**
 * Releases the Lease if this server holds it, so that another server can take over immediately. Call it after the
 * address has been removed from the interface.
 */
export async function releaseLease(api: ApiClient, nodeName: string, signal: AbortSignal): Promise<void> {
  const lease = await unlessNotFound(api.resource(leases).get(virtualAddressLease, { signal }));
  if (lease?.spec?.holderIdentity !== nodeName) return;
  await api.resource(leases).update({ ...lease, spec: { ...lease.spec, holderIdentity: '' } }, { signal });
}
