/** The rules for kubelets' certificate requests. The signers check subjects and usages. */
import { isIP } from 'node:net';
import {
  type CertificateSigningRequest,
  type ConfigMap,
  type Node,
  type NodeKeyUse,
  type RequestedCertificate,
  boundKeys,
  nodeAddressKey,
  nodeAddressKeys,
  nodeKeyExtra,
} from '@flotilla/api';
import type { Verdict } from '../certificate-approving/index.ts';

export interface NodeRequest {
  readonly use: NodeKeyUse;
  readonly spec: CertificateSigningRequest['spec'];
  readonly asked: RequestedCertificate;
  /** The hash of the key that is to be certified. */
  readonly keyHash: string;
}

/** The objects of the node that a request names. */
export interface NodeState {
  readonly name: string;
  readonly node: Node | undefined;
  readonly identity: ConfigMap | undefined;
}

const approved = (message: string): Verdict => ({ type: 'Approved', reason: 'AutoApproved', message });
const denied = (reason: string, message: string): Verdict => ({ type: 'Denied', reason, message });

/**
 * @param state undefined if the request names no valid node
 * @returns undefined if the request must wait
 */
export function judgeNodeRequest(
  request: NodeRequest,
  state: NodeState | undefined,
  nodes: readonly Node[],
): Verdict | undefined {
  if (!state) return denied('InvalidNodeName', 'A node name must be a DNS subdomain of at most 239 characters.');
  const { use, spec, asked, keyHash } = request;
  const { name, node, identity } = state;
  const keys = boundKeys(identity, node, 'client');
  if (use === 'client' && spec.username?.startsWith('system:node:') !== true) {
    if (keys.includes(keyHash)) return approved('The key is already bound to the node.');
    // A name that is an IP address would make its node the owner of that address.
    const isTaken =
      node ?? identity ?? (isIP(name) !== 0 && nodes.some((other) => nodeAddressKeys(other).includes(name)));
    return isTaken ? denied('NodeNameTaken', `The node name "${name}" is taken.`) : approved('The node name is free.');
  }
  // The node may have been removed since it asked, and its name taken by another.
  const [askingKey = 'none'] = spec.extra?.[nodeKeyExtra] ?? [];
  if (spec.username !== asked.commonName || !keys.includes(askingKey)) {
    return denied('NotTheNode', `The requester is not node "${name}".`);
  }
  return use === 'client' ? approved('The node rotates its own certificate.') : judgeAddresses(asked, state, nodes);
}

function judgeAddresses(
  { dnsNames, ipAddresses }: RequestedCertificate,
  { name, node }: NodeState,
  nodes: readonly Node[],
): Verdict | undefined {
  const foreignName = dnsNames.find((one) => one !== name);
  if (foreignName !== undefined) return denied('ForeignAddress', `"${foreignName}" is not the name of the node.`);
  const addresses = new Set(ipAddresses.map(nodeAddressKey));
  for (const other of nodes.filter(({ metadata }) => metadata.name !== name)) {
    const taken = nodeAddressKeys(other).find((address) => addresses.has(address));
    if (taken !== undefined) return denied('ForeignAddress', `${taken} belongs to node "${other.metadata.name}".`);
  }
  const own = new Set(node && nodeAddressKeys(node));
  return node && [...addresses].every((address) => own.has(address))
    ? approved('The addresses belong to the node.')
    : undefined;
}
