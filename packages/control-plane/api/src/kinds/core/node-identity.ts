/**
 * A node's identity binds its name to its keys. It is the ConfigMap `node-identity.NAME` in kube-system, which the
 * node identity controller writes and the API server enforces (docs/decisions/node-identity.md). Once the node has
 * registered, the identity has the uid of its Node, and ends with that Node. An owner reference would not do: a node
 * could shed it by deleting its Node with the orphan policy.
 */
import { shortIpv6 } from '@flotilla/base';
import type { ConfigMap, Node } from '../../object.ts';

const prefix = 'node-identity.';

/** The key in a node's `extra` that has the hash of the key with which it authenticated. */
export const nodeKeyExtra = 'flotilla.dev/key-hash';

/** The node's certificates: for the API server, and for the kubelet's own server. */
export type NodeKeyUse = 'client' | 'serving';

export function nodeIdentityPlace(node: string): { readonly namespace: string; readonly name: string } {
  return { namespace: 'kube-system', name: prefix + node };
}

/** The name of the node whose identity is stored at this place; undefined for any other ConfigMap. */
export function nodeOfIdentity({
  namespace,
  name,
}: Pick<ConfigMap['metadata'], 'namespace' | 'name'>): string | undefined {
  return namespace === 'kube-system' && name.startsWith(prefix) ? name.slice(prefix.length) : undefined;
}

/** The key in an identity's data for the uid of its Node. */
export const nodeUidKey = 'node-uid';

/** True if the identity's Node was deleted, even if a finalizer keeps it. @param node the present Node of that name */
export function isRevokedIdentity({ data }: ConfigMap, node: Node | undefined): boolean {
  if (node?.metadata.deletionTimestamp !== undefined) return true;
  const uid = data?.[nodeUidKey];
  return uid !== undefined && uid !== node?.metadata.uid;
}

/** The `publicKeyHash` of each key that is bound to a node, newest first. */
export function boundKeys(identity: ConfigMap | undefined, node: Node | undefined, use: NodeKeyUse): readonly string[] {
  if (!identity || isRevokedIdentity(identity, node)) return [];
  return identity.data?.[use]?.split('\n') ?? [];
}

/**
 * The ConfigMap with the keys of nodes that were removed from a cluster without identities. It maps the `revokedKeyName`
 * of each key to the node's name.
 */
export const revokedNodeKeys = { namespace: 'kube-system', name: 'revoked-node-keys' };

/** A ConfigMap's keys can't have the colon of a `publicKeyHash`. */
export function revokedKeyName(keyHash: string): string {
  return keyHash.replace(':', '-');
}

/** One spelling for each host name and IP address. */
export function nodeAddressKey(address: string): string {
  return shortIpv6(address).toLowerCase();
}

/** The name and the addresses of a node, each as its `nodeAddressKey`. */
export function nodeAddressKeys({ metadata, status }: Node): readonly string[] {
  return [metadata.name, ...(status?.addresses ?? []).map(({ address }) => address)].map(nodeAddressKey);
}
