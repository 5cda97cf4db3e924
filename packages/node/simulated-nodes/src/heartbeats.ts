/**
 * Sends the heartbeats of many simulated nodes. Each node renews its Lease after a quarter of the Lease's duration, and
 * the renewals of all nodes are spread evenly over that period.
 */
import { type Lease, type Node, leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, type WorkQueue, isConflict, isNotFound } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

const namespace = 'kube-node-lease';

export interface LeaseKeeper {
  /**
   * Creates or renews the Lease of a node.
   * @returns the delay until the next renewal, in milliseconds
   */
  renew(node: Node, signal: AbortSignal): Promise<number>;
  forget(name: string): void;
}

export function createLeaseKeeper(
  client: ApiClient,
  { clock, leaseDurationSeconds }: { readonly clock: Clock; readonly leaseDurationSeconds: number },
): LeaseKeeper {
  const resource = client.resource(leases);
  const held = new Map<string, Lease>();
  return {
    async renew({ metadata: { name, uid = '' } }, signal) {
      const known = held.get(name) ?? (await resource.get({ namespace, name }, { signal }).catch(undefinedIfAbsent));
      const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name, uid }];
      const lease: Lease = {
        apiVersion: 'coordination.k8s.io/v1',
        kind: 'Lease',
        metadata: { ...(known?.metadata ?? { name, namespace }), ownerReferences },
        spec: {
          ...known?.spec,
          holderIdentity: name,
          leaseDurationSeconds,
          renewTime: microTimestamp(clock.wallMs()),
        },
      };
      try {
        held.set(name, await (known ? resource.update(lease, { signal }) : resource.create(lease, { signal })));
      } catch (error) {
        held.delete(name);
        // Another client has changed or deleted the Lease, so retry in 100 ms with a fresh read.
        if (isConflict(error) || isNotFound(error)) return 100;
        throw error;
      }
      return (leaseDurationSeconds * 1000) / 4;
    },
    forget: (name) => void held.delete(name),
  };
}

function undefinedIfAbsent(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

/**
 * Schedules the nodes' first Lease renewals evenly over one renewal interval, so that the API server gets a steady
 * stream of writes.
 */
export function spreadFirstRenewals(queue: WorkQueue, names: readonly string[], periodMs: number): void {
  for (const [i, name] of names.entries()) queue.addAfter(name, (i * periodMs) / names.length);
}
