/** Builds Node objects for tests, with only the fields that the pod network reads. */
import type { Node } from '@flotilla/api';

export function createNode(name: string, internalIps: readonly string[], podCIDRs?: readonly string[]): Node {
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name },
    spec: podCIDRs ? { podCIDRs: [...podCIDRs] } : {},
    status: { addresses: internalIps.map((address) => ({ type: 'InternalIP', address })) },
  };
}
