/**
 * Removes everything that Flotilla has put on a machine, except the data of PersistentVolumes. The machine's supervisor
 * must already have stopped.
 */
import { existsSync, readdirSync, rmSync, lstatSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errorCodeOf, errorMessageOf, removeIfEmpty, poll } from '@flotilla/base';
import {
  type MachineRecord,
  type StateDirectory,
  machineRunDirectory,
  developmentStore,
  saveForeignEntries,
  isDevelopmentState,
} from '@flotilla/cluster';
import { endPods } from '@flotilla/kubelet/daemon';
import { csiRecordsIn, removeLogsOfKubelet, removeStandardPaths } from '@flotilla/kubelet';
import { hasSystemd, removeTree, unmountBelow } from '@flotilla/linux';
import { defaultImageDirectory, openImageLibrary } from '@flotilla/oci';
import { checkContainerd, endContainerdPods } from '@flotilla/runtime';
import type { MachineContext } from '../context.ts';
import { csiDirectory, devicePluginDirectory, nodeLogDirectory } from '../requirements.ts';
import { hasNodeRun } from '../supervisor/read-spec.ts';
import { restoreForwarding } from '../system/forwarding.ts';
import { cleanNodeNetwork } from '../system/pod-network.ts';
import { removePodsCgroup } from '../system/systemd-units.ts';
import { setStandInAddress } from '../system/addresses.ts';
import { removeMachineTunnel } from '../system/tunnel.ts';

/**
 * Returns the directories that `cleanMachine` removes recursively. `init` and `join` check beforehand that none of them
 * contains the user's files.
 */
export function ownDirectories(state: StateDirectory): readonly string[] {
  const { root, acceptedConfig, logs, snapshots, sharedImages, pki } = state;
  return [
    ...['nodes', 'store', 'founded', 'kubeconfigs'].map((name) => join(root, name)),
    acceptedConfig,
    sharedImages,
    logs,
    snapshots,
    pki,
  ];
}

/**
 * Returns the directory in which `flotilla restore` decrypts a backup. It is next to the state directory, which does
 * not exist yet at that point.
 */
export const restoreScratch = ({ root }: StateDirectory): string => `${root}.restoring`;

/**
 * Removes Flotilla's pods, network configuration and files from a machine. Only known files are removed, because the
 * state directory may contain other data too.
 */
export async function cleanMachine(context: MachineContext, record: MachineRecord): Promise<void> {
  const { state, report } = context;
  const { nodeName, runtime } = record;
  const { root, kubeconfig, etcdctl, apiServers, running, volumes, machine, generation, origin } = state;
  const node = state.node(nodeName);
  const remove = (path: string): Promise<void> => reportKeptMounts(removeTree(path), report);
  if (hasNodeRun(state)) {
    await (runtime.type === 'containerd' ? removeContainerdPods(runtime.endpoint, report) : endPods(node));
    await removeStandardPaths({ dataDirectory: node, driversDirectory: csiDirectory });
    // The CSI directories are only unmounted if Flotilla's kubelet has used CSI volumes, because they may otherwise
    // belong to another kubelet.
    const csi = existsSync(csiRecordsIn(node)) ? ['pods', 'plugins'].map((name) => join(csiDirectory, name)) : [];
    // The mounts of pods are in these directories. A mount anywhere else is the administrator's, and stays.
    for (const directory of [node, ...csi]) await unmountBelow(directory, (point) => report(`unmounted ${point}`));
    await removeMachineTunnel(state, record);
    await reportKeptMounts(cleanNodeNetwork(), report);
    await removeLogsOfKubelet({ logDirectory: nodeLogDirectory, dataDirectory: node, remove });
    for (const name of ['pods', 'containers']) removeIfEmpty(join(nodeLogDirectory, name));
    removePluginSockets();
  }
  await setStandInAddress(record, 'absent');
  const forwarding = restoreForwarding();
  if (forwarding !== undefined) report(forwarding);
  for (const directory of [...ownDirectories(state), restoreScratch(state)]) await remove(directory);
  const formerStore = developmentStore(state);
  if (isDevelopmentState(state) || lstatSync(formerStore, { throwIfNoEntry: false })?.isSymbolicLink())
    await remove(formerStore);
  await removeImages(context, record);
  if (hasSystemd()) await removeCgroupOfPods(context);
  const saved = await saveForeignEntries(state);
  if (saved !== undefined) report(`the entries that other tools added to ${kubeconfig} are kept in ${saved}`);
  // The machine record and the format are removed last, so that an interrupted cleanup can be repeated.
  const files = [
    kubeconfig,
    state.privateKubeconfig,
    etcdctl,
    apiServers,
    generation,
    origin,
    running,
    join(root, '.gitignore'),
    machine,
  ];
  for (const file of [state.restoreProgress, state.addresses, ...files, state.format]) await remove(file);
  if (existsSync(volumes) && readdirSync(volumes).length > 0) report(`the data of the volumes is kept in ${volumes}`);
  for (const directory of [volumes, root, machineRunDirectory]) removeIfEmpty(directory);
}

/**
 * Removes pulled images when the machine leaves its cluster, so that its next cluster cannot run this cluster's private
 * images. Images that were built or loaded locally are the user's data, and are kept. When a failed setup is undone,
 * only the images pulled since it began are removed. The images are in the root user's image store, which is in the
 * default state directory and is shared with root's local clusters.
 */
async function removeImages({ state, clock, report }: MachineContext, record: MachineRecord): Promise<void> {
  const directory = defaultImageDirectory();
  if (dirname(directory) !== state.root || !existsSync(directory)) return;
  const { store, list, remove } = openImageLibrary({ directory, clock });
  const keptBeforeMs = record.isComplete ? -Infinity : (record.setUpAtMs ?? Infinity);
  const earlier = new Set(store.list().flatMap(({ id, createdAtMs }) => (createdAtMs < keptBeforeMs ? [id] : [])));
  const pulled = list().filter(({ id, pinned, isLocal }) => !pinned && isLocal !== true && !earlier.has(id));
  for (const { id } of pulled) await remove(id);
  const isNeeded = store.heldImages().size > 0 || list().length > 0;
  if (isNeeded) report(`the images in ${directory} are kept: \`flotilla image rm\` removes them`);
  else await reportKeptMounts(removeTree(directory), report);
}

/**
 * Removes the sockets from the device plugin directory. Other files are kept, because they belong to plugins or are
 * another kubelet's checkpoint, and the directory may contain a mount.
 */
function removePluginSockets(): void {
  if (!existsSync(devicePluginDirectory)) return;
  for (const entry of readdirSync(devicePluginDirectory, { withFileTypes: true }))
    if (entry.isSocket()) rmSync(join(devicePluginDirectory, entry.name), { force: true });
  for (const directory of [devicePluginDirectory, dirname(devicePluginDirectory)]) removeIfEmpty(directory);
}

/**
 * Removes the pods' cgroup, retrying for up to 10 s, because the process that writes the pod logs exits shortly after
 * the last pod.
 */
async function removeCgroupOfPods({ clock, report }: MachineContext): Promise<void> {
  if (!(await poll(removePodsCgroup, { clock, interval: 100, timeoutMs: 10_000 })))
    report('a process is left in the cgroup system.slice/flotilla-pods');
}

async function removeContainerdPods(endpoint: string, report: MachineContext['report']): Promise<void> {
  const problem = await checkContainerd(endpoint);
  if (problem !== undefined) return report(`its pods were not removed, because ${problem}`);
  for (const error of await endContainerdPods(endpoint))
    report(`a pod is left in containerd (\`crictl rmp\` removes it): ${error}`);
}

/** Waits for a removal. A mount point that it has kept is reported, and does not stop the cleanup. */
async function reportKeptMounts(removal: Promise<void>, report: MachineContext['report']): Promise<void> {
  try {
    await removal;
  } catch (error) {
    if (errorCodeOf(error) !== 'MOUNT_POINT_KEPT') throw error;
    report(errorMessageOf(error));
  }
}
