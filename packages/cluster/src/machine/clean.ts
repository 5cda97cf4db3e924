/** Removes all that Flotilla has put on a host, except the data of PersistentVolumes. Its supervisor must have stopped. */
import { existsSync, readdirSync, rmdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { codeOf } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';
import { cleanNodeNetwork } from '../node/pod-network.ts';
import type { MachineRecord } from '../state/machine-record.ts';
import type { MachineContext } from './context.ts';

/** The state directory may be one that holds other things too, so only what is known is removed. */
export async function cleanMachine({ state, report }: MachineContext, record: MachineRecord): Promise<void> {
  const { root, kubeconfig, etcdctl, pki, apiServers, running, volumes, machine, snapshots, generation } = state;
  await cleanNodeNetwork();
  const directories = [
    state.node(''),
    state.brain(''),
    state.kubeconfigOf(''),
    dirname(state.log('any')),
    pki,
    snapshots,
  ];
  // The record goes last: until then the command can be repeated.
  const files = [kubeconfig, etcdctl, apiServers, generation, running, join(root, '.gitignore'), machine];
  for (const path of [...directories, ...files]) await removeTree(path);
  if (existsSync(volumes) && readdirSync(volumes).length > 0)
    report(`the data of ${record.nodeName}'s volumes is kept in ${volumes}`);
  for (const directory of [volumes, root]) removeIfEmpty(directory);
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch (error) {
    if (!['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'].includes(codeOf(error) ?? '')) throw error;
  }
}
