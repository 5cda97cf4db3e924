/** Keeps the records by which `findComposeCluster` finds the cluster that has a project's volumes. */
import { existsSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { isTerminating, persistentVolumeClaims } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { errorMessageOf, shellWord } from '@flotilla/base';
import { type StateDirectory, isLocalCluster, readRunning } from '@flotilla/cluster';
import { toObjectName } from '@flotilla/compose';
import { readState } from '@flotilla/compose/project';
import {
  type ComposeRecord,
  findVolumeSurprises,
  forgetOutsideProjects,
  isSharedCluster,
  projectOfCluster,
  readComposeRecords,
  recordOutsideProject,
  removeComposeRecords,
  writeComposeRecord,
} from '@flotilla/local-cluster';
import { flagsToName, stateOfKubeconfig } from '../../cluster-choice/choose-cluster.ts';
import { clusterName } from '../../cluster-choice/project.ts';

/** Records that the project is about to use the kubeconfig's cluster, and returns warnings. */
export function recordCluster(record: ComposeRecord, kubeconfig: string): readonly string[] {
  const state = stateOfKubeconfig(kubeconfig);
  const isOwn = isOwnRunningCluster(state);
  const warnings = isOwn ? findVolumeSurprises(record, state, flagsToName) : [];
  if (isOwn) writeComposeRecord(state, record);
  const { name, directory, volumes } = record;
  if (volumes.length === 0 || projectOfCluster(state) || isSharedCluster(state)) return warnings;
  try {
    recordOutsideProject({ name, directory, ...identifyCluster(kubeconfig, state) });
    return warnings;
  } catch (error) {
    // A job that deploys to a remote cluster may have no writable home directory.
    return [...warnings, `failed to record which cluster has the project's volumes: ${errorMessageOf(error)}`];
  }
}

/** Removes the project's records if `down` has left nothing of it in the cluster. */
export async function releaseCluster(
  name: string,
  {
    api,
    kubeconfig,
    deletesVolumes,
  }: { readonly api: ApiClient; readonly kubeconfig: string; readonly deletesVolumes: boolean },
): Promise<void> {
  const state = stateOfKubeconfig(kubeconfig);
  const isOwn = isOwnRunningCluster(state);
  // After `down`, a project has no claim for a volume that it shares with another, but its data is still there.
  const hasVolumes = (one: ComposeRecord): boolean => one.name === name && one.volumes.length > 0;
  if (!deletesVolumes && (!isOwn || readComposeRecords(state).some(hasVolumes))) return;
  if (!(await isEmpty(api, name))) return;
  if (isOwn) removeComposeRecords(state, name);
  forgetOutsideProjects({ ...identifyCluster(kubeconfig, state), name });
}

function identifyCluster(file: string, state: StateDirectory): { readonly kubeconfig: string; readonly flags: string } {
  const { root, kubeconfig, machine } = state;
  if (existsSync(machine)) return { kubeconfig, flags: `--state-dir ${shellWord(root)}` };
  if (isLocalCluster(state))
    return { kubeconfig, flags: `--state-dir ${shellWord(dirname(root))} --cluster ${shellWord(clusterName(state))}` };
  return { kubeconfig: resolve(file), flags: `--kubeconfig ${shellWord(resolve(file))}` };
}

/** Returns false for another user's cluster, because that user could not read the records that root writes. */
function isOwnRunningCluster(state: StateDirectory): boolean {
  return (
    isLocalCluster(state) && statSync(state.root).uid === process.getuid?.() && readRunning(state.running) !== undefined
  );
}

async function isEmpty(api: ApiClient, project: string): Promise<boolean> {
  const namespace = toObjectName(project);
  if ((await readState({ api, namespace })).size > 0) return false;
  return (await api.resource(persistentVolumeClaims).list({ namespace })).items.every(isTerminating);
}
