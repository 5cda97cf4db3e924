/** Removes all that Flotilla has put on a host, except the data of PersistentVolumes. Its supervisor must have stopped. */
import { existsSync, readdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '@flotilla/base';
import { removeTree, unmountBelow } from '@flotilla/linux';
import { csiRecordsIn } from '@flotilla/kubelet';
import { checkContainerd, endContainerdPods } from '@flotilla/runtime';
import { endPods } from '../components/worker/kubelet-runtime.ts';
import { cleanNodeNetwork } from '../node/pod-network.ts';
import { hostCsiDirectory } from '../plan/data-plane.ts';
import type { MachineRecord } from '../state/machine-record.ts';
import { machineRunDirectory } from '../state/state-directory.ts';
import type { MachineContext } from './context.ts';
import { hasNodeRun } from './host-spec.ts';

/** The state directory may hold other things too, so only what is known is removed. */
export async function cleanMachine(
  { state, report }: MachineContext,
  { nodeName, runtime }: MachineRecord,
): Promise<void> {
  const { root, kubeconfig, etcdctl, pki, logs, apiServers, running, volumes, machine, snapshots, generation } = state;
  const node = state.node(nodeName);
  if (hasNodeRun(state)) {
    await (runtime.type === 'containerd' ? removeContainerdPods(runtime.endpoint, report) : endPods(node));
    // Another kubelet may own that directory, unless ours has had CSI volumes.
    const csi = existsSync(csiRecordsIn(node)) ? ['pods', 'plugins'].map((name) => join(hostCsiDirectory, name)) : [];
    // A volume may be a bind mount of the user's files, which must not be deleted through it.
    for (const directory of [node, ...csi]) await unmountBelow(directory);
    await cleanNodeNetwork();
  }
  const directories = ['nodes', 'brain', 'images', 'shared-images', 'kubeconfigs'].map((name) => join(root, name));
  // The record goes last: until then the command can be repeated.
  const files = [kubeconfig, etcdctl, apiServers, generation, running, join(root, '.gitignore'), machine];
  for (const path of [...directories, logs, snapshots, pki, ...files]) await removeTree(path);
  if (existsSync(volumes) && readdirSync(volumes).length > 0) report(`the data of the volumes is kept in ${volumes}`);
  for (const directory of [volumes, root, machineRunDirectory]) removeIfEmpty(directory);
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
    if (!['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'].includes(codeOf(error) ?? '')) throw error;
  }
}
