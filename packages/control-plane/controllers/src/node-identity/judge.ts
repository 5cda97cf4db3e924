/**
 * The rules for approving or denying kubelets' CertificateSigningRequests. Subjects and key usages are validated by the
 * signers, not here.
 */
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
  /** The hash of the public key for which a certificate is requested. */
  readonly keyHash: string;
}

/** The Node object and the identity ConfigMap for the node name in a certificate request. */
export interface NodeState {
  readonly name: string;
  readonly node: Node | undefined;
  readonly identity: ConfigMap | undefined;
}

const approved = (message: string): Verdict => ({ type: 'Approved', reason: 'AutoApproved', message });
const denied = (reason: string, message: string): Verdict => ({ type: 'Denied', reason, message });

/**
 * Decides whether to approve or deny a kubelet's certificate request.
 * @param state undefined if the request does not contain a valid node name
 * @returns undefined if the request cannot be decided yet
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
    // A name that is another node's IP address also counts as taken, because the new node could otherwise get a
    // certificate for that address.
    const isTaken =
      node ?? identity ?? (isIP(name) !== 0 && nodes.some((other) => nodeAddressKeys(other).includes(name)));
    return isTaken ? denied('NodeNameTaken', `The node name "${name}" is taken.`) : approved('The node name is free.');
  }
  // Check that the requester's key is still bound to the node. The node may have been removed since it sent the
  // request, and another node may have taken its name.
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
