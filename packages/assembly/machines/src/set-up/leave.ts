/**
 * Implements `flotilla leave`, and the rollback of a failed `init` or `join`. Both can safely be repeated after any
 * interruption.
 */
import { existsSync, readdirSync } from 'node:fs';
import { isReason, nodes, serverLabel } from '@flotilla/api';
import { OperatingError, errorCodeOf, endAll, errorMessageOf, systemClock, shellWord } from '@flotilla/base';
import {
  type MachineRecord,
  type PodWait,
  certificateFiles,
  nodeCertificateFile,
  readMachineRecord,
  readRunning,
  withoutInterruption,
  waitFor,
} from '@flotilla/cluster';
import { describeNodeLosses, drainNode, revokeNode } from '@flotilla/cluster/node-lifecycle';
import type { Member } from '@flotilla/store-client';
import { type Confirm, claimsOnNode, describeStranding } from '@flotilla/volumes';
import { type ClusterClients, hasIdentity, withClients, withNodeClient } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import { checkRemoval, listMembers, removeLearner, removeMember } from '../membership/members.ts';
import { keepLastSnapshot, lastSnapshotsOf } from '../snapshots/last-snapshot.ts';
import { listSnapshots } from '../snapshots/snapshot-files.ts';
import { isMemberRemoved, ownMember } from '../supervisor/read-spec.ts';
import { stopMachine, stopMachinePods } from '../supervisor/service.ts';
import { pendingKeyFile, revokeOwnNode } from '../trust/enrollment.ts';
import { releaseLease } from '../virtual-address/lease.ts';
import { cleanMachine } from './clean.ts';
import { emptyDatastore } from './init.ts';
import { privilegeProblems, throwOnProblems } from './preflight.ts';

/**
 * How long the rollback of an incomplete `init` or `join` waits for the cluster to confirm that the command's changes
 * are undone. After that, the machine is cleaned up anyway. The membership lock of a killed `join` expires within this time.
 */
const undoStallMs = 30_000;

export interface LeaveOptions {
  /**
   * If true, skips the drain, and cleans up the machine even if the cluster is unreachable or this is its last server.
   */
  readonly force: boolean;
  /**
   * Asks the user for confirmation before anything changes, if this machine has saved snapshots or anything that
   * `describeNodeLosses` finds, or if `force` would erase what may be the only copy of the store.
   */
  readonly confirm: Confirm;
  /** Creates the options for waiting on the pods that the drain did not evict. Called when that wait begins. */
  readonly createPodWait: () => PodWait;
}

/**
 * Drains the node, stops the remaining pods within their grace periods, removes the machine from its cluster, and
 * cleans up the machine. The files of its volumes are kept. So is a last snapshot with the keys, unless another
 * server is known to have the data.
 * @throws OperatingError `NOT_CONFIRMED`, `CLUSTER_UNREACHABLE`, `LAST_SERVER`, `REMOVAL_UNSAFE` or `NOT_READY`. The
 *   machine then remains in the cluster.
 */
export async function leaveCluster(
  context: MachineContext,
  { force, confirm, createPodWait }: LeaveOptions,
): Promise<void> {
  const { state, report } = context;
  throwOnProblems(privilegeProblems());
  const record = requireRecord(state, { forTeardown: true });
  if (!record.isComplete) {
    await stopMachine(context);
    const left = await undoSetUp(context);
    return left === undefined ? undefined : report(left);
  }
  let stopping: Promise<void> | undefined;
  // A failure to stop the pods is only reported, because a broken runtime must not prevent a machine from leaving its
  // cluster.
  const stopPods = (): Promise<void> =>
    (stopping ??= stopMachinePods(state, createPodWait()).catch((error: unknown) =>
      report(`the remaining pods can't be stopped gracefully: ${errorMessageOf(error)}`),
    ));
  let hasAsked = false;
  const askAbout = async (losses: readonly string[]): Promise<void> => {
    if (hasAsked) return;
    if (losses.length > 0) await confirm(losses.join('\n'));
    const saved = listSnapshots(state.snapshots).flatMap(({ file, isSaved }) => (isSaved ? `  ${file}` : []));
    if (saved.length > 0) await confirm(['Leaving deletes these saved snapshots:', ...saved].join('\n'));
    hasAsked = true;
  };
  let mayBeOnlyCopy = false;
  const askAboutStore = async (why: string): Promise<void> => {
    await confirm(describeStoreLoss(why, record, context));
    mayBeOnlyCopy = true;
  };
  try {
    const leave = (await hasIdentity(record, context)) ? withdraw : withdrawMember;
    const leaving = { record, force, askAbout, askAboutStore, stopPods };
    await withClients(context, record, (clients) => leave(clients, leaving, context));
  } catch (error) {
    context.signal.throwIfAborted();
    if (!force || errorCodeOf(error) === 'NOT_CONFIRMED') throw withForceHint(error, record);
    if (record.role === 'server' && !isMemberRemoved(state, record)) await askAboutStore(errorMessageOf(error));
    await askAbout(describeStranding(record.nodeName, claimsOnDisk(state.volumes)));
    report(notToldText(record, error));
  }
  await stopPods();
  await stopMachine(context);
  if (mayBeOnlyCopy) await keepLastSnapshot(record, context);
  await cleanMachine(context, record);
}

function describeStoreLoss(why: string, { nodeName, address }: MachineRecord, context: MachineContext): string {
  return [
    `Server ${nodeName} (${address}) may have the only copy of its cluster: ${why}.`,
    "Leaving erases the server's store data, snapshots and shared images, and can end the cluster or cost it its quorum.",
    `A last snapshot with the cluster's keys is kept in ${lastSnapshotsOf(context)}.`,
  ].join('\n');
}

/**
 * Lists the claims that have data on this machine, for when the cluster cannot be queried. It reads the names of the
 * volume directories, which end with `_NAMESPACE_CLAIM`.
 */
function claimsOnDisk(volumes: string): readonly string[] {
  const names = existsSync(volumes) ? readdirSync(volumes).filter((name) => name.startsWith('pvc-')) : [];
  return [...new Set(names.map((name) => name.split('_').slice(-2).join('/')))].sort();
}

function withForceHint(error: unknown, { role }: MachineRecord): unknown {
  if (!(error instanceof OperatingError) || error.code !== 'CLUSTER_UNREACHABLE') return error;
  const hint = '--force cleans this machine without telling the cluster';
  const warning =
    role === 'server'
      ? ". That erases this server's store data and snapshots, so if the other servers are lost, run `flotilla recover` instead"
      : '';
  return new OperatingError(error.code, `${error.message}: ${hint}${warning}`);
}

function notToldText({ nodeName }: MachineRecord, error: unknown): string {
  return `The cluster still lists this machine (${errorMessageOf(error)}): run \`flotilla node remove ${shellWord(nodeName)}\` on a server.`;
}

interface Leaving {
  readonly record: MachineRecord;
  readonly force: boolean;
  /** Asks the user to confirm the losses that these lines describe, and that of the saved snapshots. */
  askAbout(losses: readonly string[]): Promise<void>;
  /** Asks the user to confirm erasing store data that no other server is known to have. */
  askAboutStore(why: string): Promise<void>;
  /** Stops the pods that the drain did not evict, such as DaemonSet pods. Idempotent. */
  readonly stopPods: () => Promise<void>;
}

/** Counts the store's members, because a Node can be deleted or lose its label. An external etcd leaves only the labels. */
async function isLastServer({ api, store }: ClusterClients, nodeName: string, signal: AbortSignal): Promise<boolean> {
  // A member without a name has never started.
  if (store) return (await listMembers(store)).every(({ name }) => name === nodeName || name === '');
  const servers = await api.resource(nodes).list({ labelSelector: serverLabel, signal });
  return servers.items.every(({ metadata }) => metadata.name === nodeName);
}

async function withdraw(
  clients: ClusterClients,
  { record, force, askAbout, askAboutStore, stopPods }: Leaving,
  context: MachineContext,
): Promise<void> {
  const { api, store } = clients;
  const { state, signal, report } = context;
  const { nodeName, role } = record;
  if (role === 'server' && (await isLastServer(clients, nodeName, signal))) {
    const text = `${nodeName} is the last server, and the cluster ends with it: --force deletes the cluster`;
    if (!force) throw new OperatingError('LAST_SERVER', text);
    await askAboutStore('it is the last server');
    return await askAbout(describeStranding(nodeName, await claimsOnNode({ api, signal }, nodeName)));
  }
  if (store) await checkRemoval(store, nodeName);
  await askAbout(await describeNodeLosses(api, nodeName, signal));
  if (!force && readRunning(state.running)) await drainNode(api, nodeName, context);
  await stopPods();
  // The member is removed before the machine is stopped, because its own vote may be needed to commit the removal.
  if (store && (await removeMember(store, nodeName))) report('left the store');
  await stopMachine(context);
  // The supervisor has removed the virtual address from its interface, but may have failed to release that address's
  // Lease, because its store member was already removed.
  if (role === 'server' && record.settings.virtualAddress !== undefined) {
    await releaseLease(api, nodeName, signal).catch((error: unknown) => {
      if (!isReason(error, 'Conflict')) throw error;
    });
  }
  await (role === 'server' ? revokeNode(api, nodeName) : revokeOwnNode(api, nodeName));
  report(`node ${nodeName} is removed from the cluster`);
}

/**
 * Removes this machine's store member, and nothing else, when the cluster no longer accepts the machine's node
 * credential. This is needed because `kubectl delete node` leaves a server's member in the store.
 */
async function withdrawMember(
  clients: ClusterClients,
  { record, askAbout }: Leaving,
  { state, signal, report }: MachineContext,
): Promise<void> {
  const { store } = clients;
  const { name, peerUrl } = ownMember(record);
  report(
    `the cluster no longer accepts the key of ${name}; if it still lists this machine, \`flotilla node remove ${shellWord(name)}\` removes it`,
  );
  const isOwn = (member: Member): boolean => member.name === name && member.peerUrls.includes(peerUrl);
  if (!store && record.role === 'server' && (await isLastServer(clients, name, signal)))
    throw new OperatingError('LAST_SERVER', `${name} may be the last server with the cluster's keys: give --force`);
  if (listSnapshots(state.snapshots).some(({ isSaved }) => isSaved)) await askAbout([]);
  if (store && (await listMembers(store)).some(isOwn)) await removeMember(store, name);
}

/**
 * Rolls back an incomplete `init` or `join`. The machine's supervisor must already have stopped.
 * @returns a message that describes what could not be removed from the cluster, or undefined if nothing is left
 */
export async function undoSetUp(interrupted: MachineContext): Promise<string | undefined> {
  const context = withoutInterruption(interrupted);
  const record = readMachineRecord(context.state, { forTeardown: true });
  if (!record) return undefined;
  const undone = waitFor(
    { ...context, clock: systemClock },
    (signal) => (record.origin === 'join' ? undoJoin(record, { ...context, signal }) : undoInit(context)),
    () => 'the cluster has not confirmed that the changes are undone',
    { stallMs: undoStallMs },
  );
  const left = await undone.then(
    () => describeReservedName(record, context),
    (error: unknown) =>
      record.origin === 'join'
        ? notToldText(record, error)
        : `The datastore was not emptied: ${errorMessageOf(error)}.`,
  );
  await cleanMachine(context, record);
  return left;
}

/**
 * Returns a warning that the node's name may stay reserved, if a failed join requested the node's certificate but never
 * received it. Without that certificate, the rollback cannot free the name.
 */
function describeReservedName({ origin, nodeName }: MachineRecord, { state }: MachineContext): string | undefined {
  if (origin !== 'join' || existsSync(nodeCertificateFile(state, nodeName))) return undefined;
  if (!existsSync(pendingKeyFile(state, nodeName))) return undefined;
  return `The changes to this machine were undone, but the cluster may keep the node name "${nodeName}" reserved for 10 minutes.`;
}

async function undoInit({ state }: MachineContext): Promise<void> {
  const datastore = readDatastore(state);
  if (datastore) await emptyDatastore(datastore);
}

/**
 * Undoes an incomplete join by removing this machine's store member (a Raft learner) and its Node from the cluster. The
 * node is revoked with its own credential, so that a join under a name that is already taken cannot remove the existing
 * node.
 */
async function undoJoin(record: MachineRecord, context: MachineContext): Promise<void> {
  const { state } = context;
  // Without a node certificate nothing can be undone. Enrollment is the first change that a join makes to the cluster,
  // so at most the node's name is reserved.
  if (!existsSync(nodeCertificateFile(state, record.nodeName))) return;
  const hasStoreAccess = existsSync(certificateFiles(state.storePki, 'admin').certificate);
  await endAll([
    async () => {
      if (hasStoreAccess)
        await withClients(context, record, async ({ store }) => store && removeLearner(store, ownMember(record)));
    },
    () => withNodeClient(context, record, (api) => revokeOwnNode(api, record.nodeName)),
  ]);
}
