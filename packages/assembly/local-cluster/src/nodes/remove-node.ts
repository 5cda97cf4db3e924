/** `flotilla node remove` in a local cluster. */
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
  replaceFile,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { type NodeRemoval, drainNode, removeNode } from '@flotilla/cluster/node-lifecycle';
import { ensureObject } from '@flotilla/cluster/objects';
import { removeTree } from '@flotilla/linux';
import { readNodeChanges } from '../config/node-changes.ts';
import { nodeIdentity } from '../plan/nodes.ts';
import { localNodeNames, stopLocalNode } from './local-nodes.ts';

/** Drains a node of a local cluster, has the supervisor stop it for good, and revokes its keys. */
export async function removeLocalNode(
  { api, running }: { readonly api: ApiClient; readonly running: RunningCluster },
  removal: NodeRemoval,
  context: CommandContext,
): Promise<void> {
  const { name, force } = removal;
  const state = stateDirectoryAt(dirname(running.kubeconfig));
  const isLocal = localNodeNames(running).includes(name);
  if (isLocal) {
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
  await removeNode(api, { ...removal, force: force || isLocal }, context);
}

/** A local node has the key that the supervisor issued, and perhaps one that its kubelet rotated to. */
async function revokeLocalKeys(api: ApiClient, state: StateDirectory, name: string): Promise<void> {
  const [issued, rotated] = [certificateFiles(state.pki, nodeIdentity(name).id), nodeCertificateFile(state, name)];
  const keys = [issued.certificate, rotated]
    .filter((file) => existsSync(file))
    .map((file) => revokedKeyName(publicKeyHash(new X509Certificate(readFileSync(file)).publicKey)));
  const data = Object.fromEntries(keys.map((key) => [key, name]));
  await ensureObject(api, { type: configMaps, object: { metadata: revokedNodeKeys }, isEditable: true });
  await api.resource(configMaps).patch(revokedNodeKeys, { type: 'application/merge-patch+json', body: { data } });
  await removeTree(dirname(rotated));
  // A certificate whose key does not fit is reissued when the node comes back.
  replaceFile(issued.key, makeKey());
}
