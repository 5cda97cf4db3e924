/** Removes what a pod no longer needs on the node: old containers while it runs, and everything at its end. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import { removeLog } from '@flotilla/cri';
import { podLogDirectory } from '../container/config/container-config.ts';
import { identityOf } from '../pod/pod-identity.ts';
import { attemptsOf, readPodView } from '../pod/pod-view.ts';
import type { PodSurroundings } from './surroundings.ts';

/** Two attempts of a container are kept: the newest, and the one before it for `logs --previous`. */
const keptAttempts = 2;

/** Keeps the newest containers with their logs, and the newest sandbox. */
export async function removeOldContainers({ runtime, logsDirectory }: PodSurroundings, pod: Pod): Promise<void> {
  const view = await readPodView(runtime, identityOf(pod).uid);
  const names = new Set(view.containers.map(({ name }) => name));
  for (const name of names) {
    for (const { id, attempt, state } of attemptsOf(view, name).slice(keptAttempts)) {
      if (state === 'CONTAINER_RUNNING') continue;
      await runtime.removeContainer({ container_id: id });
      removeLog(join(podLogDirectory(logsDirectory, pod), name, `${attempt}.log`));
    }
  }
  const used = new Set(view.containers.map(({ sandboxId }) => sandboxId));
  for (const { id, ready } of view.sandboxes.slice(1)) {
    if (ready || !used.has(id)) await runtime.removePodSandbox({ pod_sandbox_id: id });
  }
}

/** Removes everything of the pod: sandboxes, containers, volumes, logs. */
export async function removePodFromNode(surroundings: PodSurroundings, pod: Pod): Promise<void> {
  const { runtime, directories, logsDirectory } = surroundings;
  const { uid } = identityOf(pod);
  const { sandboxes } = await readPodView(runtime, uid);
  for (const { id } of sandboxes) await runtime.removePodSandbox({ pod_sandbox_id: id });
  await directories.remove(uid);
  rmSync(podLogDirectory(logsDirectory, pod), { recursive: true, force: true });
}

/** Removes the volumes and logs of pods that went while no kubelet ran. */
export async function removeOrphanedFiles(
  { directories, logsDirectory }: PodSurroundings,
  isOrphan: (uid: string) => boolean,
): Promise<void> {
  for (const uid of directories.uids()) if (isOrphan(uid)) await directories.remove(uid);
  for (const name of existsSync(logsDirectory) ? readdirSync(logsDirectory) : []) {
    // The name is `<namespace>_<pod>_<uid>`.
    const [, , uid] = name.split('_');
    if (uid !== undefined && isOrphan(uid)) rmSync(join(logsDirectory, name), { recursive: true, force: true });
  }
}
