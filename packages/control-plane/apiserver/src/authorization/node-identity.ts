/**
 * The authorizer for clusters that enforce node identities, which bind each node's name to its keys. It denies every
 * request from a node key that is no longer bound, which matters when a kubelet checks such a key with a
 * SubjectAccessReview. It also allows a node to leave the cluster by deleting its own Node or identity ConfigMap.
 * Kubernetes forbids that, because the node could drop its taints by registering again. Here it is safe, because the
 * deletion revokes the node's keys.
 */
import { configMaps, nodeKeyExtra, nodeOfIdentity, nodes } from '@flotilla/api';
import { type ResourceAttributes, groupResource } from '../request/attributes.ts';
import { nodeNameOf } from '../request/user.ts';
import { type AuthorizationMode, unknown } from './authorizer.ts';

export function nodeIdentityMode(
  isBound: (node: string, use: 'client', keyHash: string) => boolean,
): AuthorizationMode {
  return {
    kinds: [configMaps, nodes],
    decide(user, attributes) {
      const node = nodeNameOf(user);
      const [keyHash] = user.extra?.[nodeKeyExtra] ?? [];
      if (node === undefined || keyHash === undefined) return unknown;
      if (!isBound(node, 'client', keyHash)) {
        return { verdict: 'denied', reason: `this key is not bound to node '${node}'` };
      }
      return attributes.type === 'resource' && isLeaving(node, attributes)
        ? { verdict: 'allowed', reason: '' }
        : unknown;
    },
    rulesFor: () => ({ rules: [], problems: [] }),
  };
}

function isLeaving(node: string, attributes: ResourceAttributes): boolean {
  const { group, resource } = groupResource(attributes);
  if (attributes.verb !== 'delete' || group !== '' || attributes.subresource !== '') return false;
  return resource === 'nodes'
    ? attributes.name === node
    : resource === 'configmaps' && nodeOfIdentity(attributes) === node;
}
