/** `flotilla node remove`, in a cluster of machines and in a local one. */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { configMaps, revokedKeyName, revokedNodeKeys } from '@flotilla/api';
import { OperatingError, publicKeyHash } from '@flotilla/base';
import { makeKey } from '@flotilla/base/certificate-signing-request';
import { removeTree } from '@flotilla/linux';
import { ensure } from '../../../cluster/src/objects/ensure-object.ts';
import { deletePodsOn } from '../../../local-cluster/src/components/node-settings.ts';
import { checkRemoval, listMembers, removeMember } from '../membership/members.ts';
import { faultTolerance } from '../membership/voters.ts';
import { nodeCertificateFile } from '../components/node-credential.ts';
import { readNodeChanges } from '../../../local-cluster/src/config/node-changes.ts';
import { certificateFiles } from '../../../cluster/src/pki/cluster-certificates.ts';
import { nodeIdentity } from '../../../cluster/src/plan/node.ts';
import type { RunningCluster } from '../../../cluster/src/state/running-file.ts';
import { type StateDirectory, replaceFile, stateDirectoryAt } from '../../../cluster/src/state/state-directory.ts';
import { revokeNode } from '../trust/enrollment.ts';
import { type Confirm, claimsOnNode, confirmStranding } from '../../../cluster/src/volumes/stranded-claims.ts';
import { type ClusterClients, withClients } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { drainNode, findNode } from '../../../cluster/src/node-lifecycle/drain.ts';
import { serverLabel } from './leave.ts';
import { localNodeNames, stopLocalNode } from '../../../local-cluster/src/nodes/local-nodes.ts';

export interface NodeRemoval {
  readonly name: string;
  /** Skips the drain of a node that is still Ready. */
  readonly force: boolean;
  /** Called before anything changes, if the node has the data of claims. */
  readonly confirm: Confirm;
}

type Removing = Pick<MachineContext, 'clock' | 'signal' | 'report'>;

/** Removes another machine, from a server. @throws OperatingError `NODE_NOT_FOUND`, `REMOVAL_UNSAFE`, `NOT_READY` */
export function removeMachine(removal: NodeRemoval, context: MachineContext): Promise<void> {
  const record = requireRecord(context.state);
  if (record.nodeName === removal.name) {
    throw new OperatingError('REMOVAL_UNSAFE', `${removal.name} is this machine: \`flotilla leave\` removes it`);
  }
  if (record.role !== 'server')
    throw new OperatingError('NOT_A_SERVER', 'this machine is a worker: run this on a server');
  return withClients(context, record, (clients) => removeNode(clients, removal, context));
}

/** For a user who has only a kubeconfig, and so no access to the store. @throws OperatingError `NOT_A_SERVER` for a server */
export async function removeWorker(api: ClusterClients['api'], removal: NodeRemoval, context: Removing): Promise<void> {
  const node = await findNode(api, removal.name, context.signal);
  if (node?.metadata.labels?.[serverLabel] !== undefined) {
    throw new OperatingError(
      'NOT_A_SERVER',
      `${removal.name} is a server: run this on another server, which can reach the store`,
    );
  }
  await removeNode({ api, store: undefined }, removal, context);
}

/** Drains a node of a local cluster, has the supervisor stop it for good, and revokes its keys. */
export async function removeLocalNode(
  { api, running }: { readonly api: ClusterClients['api']; readonly running: RunningCluster },
  removal: NodeRemoval,
  context: Removing,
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
  await removeNode({ api, store: undefined }, { ...removal, force: force || isLocal }, context);
}

/** A local node has the key that the supervisor issued, and perhaps one that its kubelet rotated to. */
async function revokeLocalKeys(api: ClusterClients['api'], state: StateDirectory, name: string): Promise<void> {
  const [issued, rotated] = [certificateFiles(state.pki, nodeIdentity(name).id), nodeCertificateFile(state, name)];
  const keys = [issued.certificate, rotated]
    .filter((file) => existsSync(file))
    .map((file) => revokedKeyName(publicKeyHash(new X509Certificate(readFileSync(file)).publicKey)));
  const data = Object.fromEntries(keys.map((key) => [key, name]));
  await ensure(api, { type: configMaps, object: { metadata: revokedNodeKeys }, isEditable: true });
  await api.resource(configMaps).patch(revokedNodeKeys, { type: 'application/merge-patch+json', body: { data } });
  await removeTree(dirname(rotated));
  // A certificate whose key does not fit is reissued when the node comes back.
  replaceFile(issued.key, makeKey());
}

/** Deletes the node's pods without waiting, StatefulSets' too: the user has said that the machine is gone. */
async function removeNode(
  { api, store }: ClusterClients,
  { name, force, confirm }: NodeRemoval,
  context: Removing,
): Promise<void> {
  const { signal, report } = context;
  const node = await findNode(api, name, signal);
  const members = store ? await listMembers(store) : [];
  if (!node && !members.some((member) => member.name === name)) {
    // A join that was killed may have bound the name.
    await revokeNode(api, name);
    throw new OperatingError('NODE_NOT_FOUND', `there is no node ${name}: see \`flotilla get nodes\``);
  }
  if (store) await checkRemoval(store, name);
  await confirmStranding(confirm, name, await claimsOnNode({ api, signal }, name));
  if (!force) await drainNode(api, name, context);
  if (store && (await removeMember(store, name))) report(faultTolerance(await listMembers(store)));
  await revokeNode(api, name);
  await deletePodsOn(api, name, signal);
}
