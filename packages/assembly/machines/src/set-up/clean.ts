/** Removes all that Flotilla has put on a machine, except the data of PersistentVolumes. Its supervisor must have stopped. */
import { existsSync, readdirSync, rmSync, rmdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errorCodeOf, sleep } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, machineRunDirectory } from '@flotilla/cluster';
import { endPods } from '@flotilla/cluster/kubelet';
import { csiRecordsIn, removeLogsOfKubelet } from '@flotilla/kubelet';
import { hasSystemd, removeTree, unmountBelow } from '@flotilla/linux';
import { defaultImageDirectory, openImageLibrary } from '@flotilla/oci';
import { checkContainerd, endContainerdPods } from '@flotilla/runtime';
import type { MachineContext } from '../context.ts';
import { csiDirectory, devicePluginDirectory, nodeLogDirectory } from '../requirements.ts';
import { hasNodeRun } from '../supervisor/read-spec.ts';
import { restoreForwarding } from '../system/forwarding.ts';
import { cleanNodeNetwork } from '../system/pod-network.ts';
import { removePodsCgroup } from '../system/systemd-units.ts';

/** The directories that `cleanMachine` removes with all their content. `init` and `join` make sure that none is the user's. */
export function ownDirectories(state: StateDirectory): readonly string[] {
  const { root, acceptedConfig, logs, snapshots, sharedImages, pki } = state;
  return [
    ...['nodes', 'brain', 'kubeconfigs'].map((name) => join(root, name)),
    acceptedConfig,
    sharedImages,
    logs,
    snapshots,
    pki,
  ];
}

/** The directory in which `restore` decrypts a backup. The state directory does not exist yet. */
export const restoreScratch = ({ root }: StateDirectory): string => `${root}.restoring`;

/** The state directory may hold other things too, so only what is known is removed. */
export async function cleanMachine(context: MachineContext, record: MachineRecord): Promise<void> {
  const { state, report } = context;
  const { nodeName, runtime } = record;
  const { root, kubeconfig, etcdctl, apiServers, running, volumes, machine, generation, origin } = state;
  const node = state.node(nodeName);
  if (hasNodeRun(state)) {
    await (runtime.type === 'containerd' ? removeContainerdPods(runtime.endpoint, report) : endPods(node));
    // Another kubelet may own that directory, unless ours has had CSI volumes.
    const csi = existsSync(csiRecordsIn(node)) ? ['pods', 'plugins'].map((name) => join(csiDirectory, name)) : [];
    // A volume may be a bind mount of the user's files, which must not be deleted through it.
    for (const directory of [node, ...csi]) await unmountBelow(directory);
    await cleanNodeNetwork();
    removeLogsOfKubelet({ logDirectory: nodeLogDirectory, dataDirectory: node });
    for (const name of ['pods', 'containers']) removeIfEmpty(join(nodeLogDirectory, name));
    removePluginSockets();
  }
  const forwarding = restoreForwarding();
  if (forwarding !== undefined) report(forwarding);
  for (const directory of [...ownDirectories(state), restoreScratch(state)]) await removeTree(directory);
  await removeImages(context, record);
  if (hasSystemd()) await removeCgroupOfPods(context);
  // The record goes last: until then the command can be repeated.
  const files = [kubeconfig, etcdctl, apiServers, generation, origin, running, join(root, '.gitignore'), machine];
  for (const file of [state.restoreProgress, state.addresses, ...files]) await removeTree(file);
  if (existsSync(volumes) && readdirSync(volumes).length > 0) report(`the data of the volumes is kept in ${volumes}`);
  for (const directory of [volumes, root, machineRunDirectory]) removeIfEmpty(directory);
}

/**
 * Root's image store lies in the default state directory, and local clusters use it too. The pulled images go when the machine
 * leaves, so that its next cluster can't run private images of this one. Those that were built or loaded here are the user's
 * data, and stay. A set-up that is undone removes only what was pulled since it began.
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
  else await removeTree(directory);
}

/** The other files in that directory are those of plugins, or the checkpoint of another kubelet, and it may hold a mount. They stay. */
function removePluginSockets(): void {
  if (!existsSync(devicePluginDirectory)) return;
  for (const entry of readdirSync(devicePluginDirectory, { withFileTypes: true }))
    if (entry.isSocket()) rmSync(join(devicePluginDirectory, entry.name), { force: true });
  for (const directory of [devicePluginDirectory, dirname(devicePluginDirectory)]) removeIfEmpty(directory);
}

/** The log process ends by itself, a moment after the last pod. */
async function removeCgroupOfPods({ clock, report }: MachineContext): Promise<void> {
  for (const deadlineMs = clock.monotonicMs() + 10_000; !removePodsCgroup(); await sleep(clock, 100)) {
    if (clock.monotonicMs() > deadlineMs) return report('a process is left in the cgroup system.slice/flotilla-pods');
  }
}

async function removeContainerdPods(endpoint: string, report: MachineContext['report']): Promise<void> {
  const problem = await checkContainerd(endpoint);
  if (problem !== undefined) return report(`its pods were not removed, because ${problem}`);
  for (const error of await endContainerdPods(endpoint))
    report(`a pod is left in containerd (\`crictl rmp\` removes it): ${error}`);
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch (error) {
    if (!['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'].includes(errorCodeOf(error) ?? '')) throw error;
  }
}
