/** Builds Node objects for tests, with only the fields that the pod network reads. */
import { createHash } from 'node:crypto';
import { type Node, type TunnelReport, serverLabel, tunnelAnnotation } from '@flotilla/api';

export function createNode(name: string, internalIps: readonly string[], podCIDRs?: readonly string[]): Node {
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name },
    spec: podCIDRs ? { podCIDRs: [...podCIDRs] } : {},
    status: { addresses: internalIps.map((address) => ({ type: 'InternalIP', address })) },
  };
}

/** Returns a text in the form of a WireGuard key. */
export const keyFor = (name: string): string => createHash('sha256').update(name).digest('base64');

interface TunnelNode extends Partial<TunnelReport> {
  readonly isServer?: boolean;
}

/** Returns the Node number `index` of a cluster that has switched. It has the address 192.0.2.INDEX, unless that is overridden. */
export function createTunnelNode(name: string, index: number, { isServer, ...given }: TunnelNode = {}): Node {
  const address = `192.0.${2 + (index >> 8)}.${index & 255}`;
  const node = createNode(name, [address], [`10.${244 + (index >> 8)}.${index & 255}.0/24`]);
  const report = { stage: 'sending', publicKey: keyFor(name), address, ...given };
  const labels = isServer === true ? { [serverLabel]: '' } : {};
  return { ...node, metadata: { name, labels, annotations: { [tunnelAnnotation]: JSON.stringify(report) } } };
}
