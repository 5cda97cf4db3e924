/**
 * Enforces node identities (docs/decisions/node-identity.md). A node's certificate counts only while its key is bound
 * to the node's name: as a client of this server, and as the certificate of a kubelet that this server calls.
 */
import { X509Certificate } from 'node:crypto';
import { type PeerCertificate, type TLSSocket, checkServerIdentity } from 'node:tls';
import {
  type ConfigMap,
  type Node,
  type NodeKeyUse,
  boundKeys,
  configMaps,
  nodeAddressKey,
  nodeAddressKeys,
  nodeIdentityPlace,
  nodeKeyExtra,
  nodeOfIdentity,
  nodes,
  revokedKeyName,
  revokedNodeKeys,
  unauthorized,
} from '@flotilla/api';
import { publicKeyHash } from '@flotilla/base';
import { type ClientCertificate, shownCertificate } from '@flotilla/wire';
import type { KindCaches } from '../cache/kind-caches.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import { type Version, versionToObject } from '../cache/version.ts';
import { type User, nodeNameOf } from '../request/user.ts';

/** Refuses some of the valid certificates of nodes. */
export interface NodeKeyGuard {
  /**
   * Returns any other user than a node as it is.
   * @throws ApiError Unauthorized for a key that is refused.
   */
  authenticate(user: User, certificate: ClientCertificate, signal: AbortSignal): User | Promise<User>;
  /** Closes a node's connection, with its watches and streams, when its key is revoked. */
  onConnection(socket: TLSSocket): void;
  /** The `checkServerIdentity` of connections to kubelets. */
  readonly checkKubelet?: (host: string, certificate: PeerCertificate) => Error | undefined;
}

/** A node's user gets the hash of its key in `extra`. */
export interface NodeIdentities extends NodeKeyGuard {
  /** Answers from the caches. */
  readonly isBound: (node: string, use: NodeKeyUse, keyHash: string) => boolean;
}

const keyHashes = new WeakMap<Uint8Array, string>();

/** Computed once for each connection. */
function keyHashOf(der: Uint8Array | undefined): string {
  if (!der) return 'none';
  const hash = keyHashes.get(der) ?? publicKeyHash(new X509Certificate(der).publicKey);
  keyHashes.set(der, hash);
  return hash;
}

export function nodeIdentities(caches: KindCaches, objects: KnownObjects): NodeIdentities {
  const nodeNamed = (name: string) => objects.find({ kind: nodes, namespace: '', name }) as Node | undefined;
  const isBound: NodeIdentities['isBound'] = (node, use, keyHash) => {
    const identity = objects.find({ kind: configMaps, ...nodeIdentityPlace(node) }) as ConfigMap | undefined;
    return boundKeys(identity, nodeNamed(node), use).includes(keyHash);
  };

  return {
    ...guardClients({
      caches,
      objects,
      accepts: (node, keyHash) => isBound(node, 'client', keyHash),
      userOf: (user, keyHash) => ({ ...user, extra: { ...user.extra, [nodeKeyExtra]: [keyHash] } }),
    }),
    isBound,
    checkKubelet(host, certificate) {
      const name = String(certificate.subject.CN).replace(/^system:node:/, '');
      const node = isBound(name, 'serving', keyHashOf(certificate.raw)) ? nodeNamed(name) : undefined;
      // An address may have passed to another node since the certificate was issued.
      if (node && nodeAddressKeys(node).includes(nodeAddressKey(host))) return checkServerIdentity(host, certificate);
      return new Error(`its certificate, for node "${name}", does not belong to the node that has this address`);
    },
  };
}

/** For a cluster without identities: accepts every key that `revokedNodeKeys` does not list. */
export function nodeRevocations(caches: KindCaches, objects: KnownObjects): NodeKeyGuard {
  const accepts = (_node: string, keyHash: string): boolean => {
    const list = objects.find({ kind: configMaps, ...revokedNodeKeys }) as ConfigMap | undefined;
    return caches.of(configMaps.resource).isReady && list?.data?.[revokedKeyName(keyHash)] === undefined;
  };
  return guardClients({ caches, objects, accepts, userOf: (user) => user });
}

interface ClientRules {
  readonly caches: KindCaches;
  readonly objects: KnownObjects;
  /** Answers from the caches of ConfigMaps and Nodes. */
  readonly accepts: (node: string, keyHash: string) => boolean;
  readonly userOf: (user: User, keyHash: string) => User;
}

function guardClients({ caches, objects, accepts, userOf }: ClientRules): NodeKeyGuard {
  const connections = new Map<TLSSocket, { readonly node: string; readonly certificate: ClientCertificate }>();
  /** A connection that was never accepted stays open, so that its client gets its 401. */
  const accepted = new WeakSet<ClientCertificate>();
  onRevocations(caches, (changed) => {
    for (const [socket, { node, certificate }] of connections) {
      const isConcerned = (changed ?? node) === node && accepted.has(certificate);
      if (isConcerned && !accepts(node, keyHashOf(certificate.der))) socket.destroy();
    }
  });

  return {
    authenticate(user, certificate, signal) {
      const node = nodeNameOf(user);
      if (node === undefined) return user;
      const keyHash = keyHashOf(certificate.der);
      const accept = (): User | undefined => {
        if (!accepts(node, keyHash)) return undefined;
        accepted.add(certificate);
        return userOf(user, keyHash);
      };
      return (
        accept() ?? objects.renew([configMaps, nodes], signal).then(() => accept() ?? Promise.reject(unauthorized()))
      );
    },
    onConnection(socket) {
      const certificate = socket.authorized ? shownCertificate(socket) : undefined;
      const node = certificate && nodeNameOf({ name: certificate.commonName, groups: certificate.organizations });
      if (!certificate || node === undefined) return;
      connections.set(socket, { node, certificate });
      socket.on('close', () => connections.delete(socket));
    },
  };
}

/** Calls `check` with the name of a node whose keys may have been revoked, or with undefined if any node's may. */
function onRevocations(caches: KindCaches, check: (node: string | undefined) => void): void {
  const metadataOf = (version: Version) => versionToObject(version).metadata;
  // Deferred until both caches have all changes of this turn.
  const later = (node: string | undefined): void => queueMicrotask(() => check(node));
  caches.of(nodes.resource).follow({
    onState: () => later(undefined),
    onEvent({ previous, current }) {
      if (previous && !current) later(metadataOf(previous).name);
    },
  });
  caches.of(configMaps.resource).follow({
    onState: () => later(undefined),
    onEvent({ previous, current }) {
      if (current?.key.endsWith(`/${revokedNodeKeys.namespace}/${revokedNodeKeys.name}`) === true) later(undefined);
      const node = previous?.key.includes('/kube-system/') === true ? nodeOfIdentity(metadataOf(previous)) : undefined;
      if (node !== undefined) later(node);
    },
  });
}
