/** Implements `flotilla node remove` for a local cluster. */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { configMaps, revokedKeyName, revokedNodeKeys } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { publicKeyHash } from '@flotilla/base';
import { makeKey } from '@flotilla/base/certificate-signing-request';
import {
  type CommandContext,
  type RunningCluster,
  type StateDirectory,
  certificateFiles,
  nodeCertificateFile,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type NodeRemoval, confirmNodeLosses, drainNode, removeNode } from '@flotilla/cluster/node-lifecycle';
import { ensureObject } from '@flotilla/cluster/objects';
import { removeTree } from '@flotilla/linux';
import { readNodeChanges } from '../config/node-changes.ts';
import { nodeIdentity } from '../plan/nodes.ts';
import { localNodeNames, stopLocalNode } from './local-nodes.ts';

/** Drains a node of a local cluster, makes the supervisor stop it permanently, and revokes its keys. */
export async function removeLocalNode(
  { api, running }: { readonly api: ApiClient; readonly running: RunningCluster },
  removal: NodeRemoval,
  context: CommandContext,
): Promise<void> {
  const { name, force } = removal;
  const state = stateDirectoryAt(dirname(running.kubeconfig));
  const isLocal = localNodeNames(running).includes(name);
  if (isLocal) {
    await confirmNodeLosses(api, removal, context.signal);
    if (!force && !readNodeChanges(state).stopped.includes(name)) await drainNode(api, name, context);
    await stopLocalNode(
      name,
      { ...context, api, running },
      { ...context, kill: new AbortController().signal },
      'removed',
    );
    context.report(`stopped ${name}; \`node add ${name}\` brings it back`);
  }
  if (readNodeChanges(state).removed.includes(name)) await revokeLocalKeys(api, state, name);
  // A local node has been confirmed and drained already.
  await removeNode(api, isLocal ? { name, force: true, confirm: () => Promise.resolve() } : removal, context);
}

/**
 * Revokes a local node's client keys: the one that the supervisor issued, and the one that its kubelet may have rotated
 * to.
 */
async function revokeLocalKeys(api: ApiClient, state: StateDirectory, name: string): Promise<void> {
  const [issued, rotated] = [certificateFiles(state.pki, nodeIdentity(name).id), nodeCertificateFile(state, name)];
  const keys = [issued.certificate, rotated]
    .filter((file) => existsSync(file))
    .map((file) => revokedKeyName(publicKeyHash(new X509Certificate(readFileSync(file)).publicKey)));
  const data = Object.fromEntries(keys.map((key) => [key, name]));
  await ensureObject(api, { type: configMaps, object: { metadata: revokedNodeKeys }, isEditable: true });
  await api.resource(configMaps).patch(revokedNodeKeys, { type: 'application/merge-patch+json', body: { data } });
  await removeTree(dirname(rotated));
  // Replace the key so that it no longer matches the certificate. A new certificate is then issued if the node is added
  // again.
  replaceFile(issued.key, makeKey());
}
