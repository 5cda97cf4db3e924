/** Heartbeats of many nodes: each renews its Lease every quarter of its duration, spread evenly over that time. */
import { type Lease, type Node, leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, type WorkQueue, isConflict, isNotFound } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

const namespace = 'kube-node-lease';

export interface LeaseKeeper {
  /** Renews the Lease of a node. @returns when the next renewal is due, milliseconds from now. */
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
        // Somebody else wrote it: it is read again.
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

/** Puts the nodes' first renewals evenly over the period, so that their writes come in a steady stream. */
export function spreadFirstRenewals(queue: WorkQueue, names: readonly string[], periodMs: number): void {
  for (const [i, name] of names.entries()) queue.addAfter(name, (i * periodMs) / names.length);
}
