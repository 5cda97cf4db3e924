/** Tracks which pods have mounted each volume directory, and keeps pods from a directory that they must not use yet. */
import { basename } from 'node:path';
import {
  type PersistentVolumeClaim,
  type Pod,
  directoryOnNode,
  isCleanupPod,
  resumeClaimAnnotation,
  suspendedClaimRemedy,
} from '@flotilla/api';
import { type ApiClient, keyOf, unlessNotFound } from '@flotilla/api-client';
import { type Clock, OperatingError, errorCodeOf, poll } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import { podIdentityOf, podNameLabel, podNamespaceLabel, podUidLabel } from '../pod/pod-identity.ts';
import { readClaim } from './claims.ts';
import type { Suspensions } from './suspensions.ts';

export interface DirectoryUsersOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  readonly suspensions?: Suspensions | undefined;
  readonly runtime: RuntimeService;
  readonly clock: Clock;
  pods(): readonly Pod[];
}

const pollMs = 200;
/** Long enough for a pod that a user has force-deleted. After that, the mount fails and is retried later. */
const deletedPodWaitMs = 4_000;

export function trackDirectoryUsers(options: DirectoryUsersOptions) {
  const { suspensions } = options;
  const directoriesByUid = new Map<string, ReadonlySet<string>>();
  /** The value of `resumeClaimAnnotation` at the last attempt to mount each directory, if its claim had one. */
  const seenResumes = new Map<string, string>();
  return {
    /** @throws OperatingError `MOUNT_FAILED` if the directory is suspended */
    admit(pod: Pod, claim: PersistentVolumeClaim, directory: string): void {
      const resume = claim.metadata.annotations?.[resumeClaimAnnotation];
      if (resume !== undefined && resume !== seenResumes.get(directory)) {
        seenResumes.set(directory, resume);
        if (suspensions?.get(directory)) suspensions.set(directory, 'resumed');
      }
      if (suspensions?.get(directory) === 'suspended' && !isCleanupPod(pod))
        throw new OperatingError(
          'MOUNT_FAILED',
          `claim ${keyOf(claim)} has filled the disk: ${suspendedClaimRemedy(claim.metadata)}`,
        );
      const { uid } = podIdentityOf(pod);
      directoriesByUid.set(uid, new Set(directoriesByUid.get(uid)).add(directory));
    },
    release: (pod: Pod): void => void directoriesByUid.delete(podIdentityOf(pod).uid),
    async podsUsing(directory: string, signal: AbortSignal): Promise<readonly Pod[]> {
      // An earlier kubelet may have started pods, whose mounts this one has not seen.
      const running = new Set((await listRunning(options)).map((labels) => labels[podUidLabel]));
      for (const pod of options.pods()) {
        const { uid } = podIdentityOf(pod);
        if (running.has(uid) && !directoriesByUid.has(uid))
          directoriesByUid.set(uid, await readDirectories(options, pod, signal));
      }
      return options.pods().filter((pod) => directoriesByUid.get(podIdentityOf(pod).uid)?.has(directory));
    },
  };
}

/**
 * Waits while a pod of the same namespace still runs although it has been deleted, as after an eviction from a silent
 * node. Its spec may be unknown, and it may be writing to the volume that its replacement is about to mount.
 * @throws OperatingError `MOUNT_FAILED` if that takes more than a few seconds
 */
export async function awaitDeletedPods(
  options: DirectoryUsersOptions,
  { metadata }: Pod,
  signal: AbortSignal,
): Promise<void> {
  let deleted: Readonly<Record<string, string>> | undefined;
  const areGone = async (): Promise<boolean> => {
    const neighbors = (await listRunning(options)).filter((labels) => labels[podNamespaceLabel] === metadata.namespace);
    const known = new Set(options.pods().map((pod) => pod.metadata.uid));
    deleted = neighbors.find((labels) => !known.has(labels[podUidLabel]));
    return !deleted;
  };
  if (await poll(areGone, { clock: options.clock, signal, interval: pollMs, timeoutMs: deletedPodWaitMs })) return;
  const text = `the deleted pod ${deleted?.[podNameLabel]} is still stopping, and may be using the volume`;
  throw new OperatingError('MOUNT_FAILED', text);
}

/** Returns the labels of each running container. */
async function listRunning({ runtime }: DirectoryUsersOptions) {
  const { containers } = await runtime.listContainers({ filter: { state: 'CONTAINER_RUNNING' } });
  return containers.map(({ labels }) => labels);
}

async function readDirectories(
  { client, nodeName }: DirectoryUsersOptions,
  pod: Pod,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const directories = new Set<string>();
  for (const volume of pod.spec.volumes ?? []) {
    const bound = await unlessNotFound(readClaim({ client, pod, volume, signal })).catch((error: unknown) => {
      if (errorCodeOf(error) !== 'MOUNT_FAILED') throw error;
    });
    if (!bound) continue;
    const { persistentVolume } = bound;
    directories.add(
      directoryOnNode(persistentVolume, nodeName)?.name ?? basename(persistentVolume.spec.hostPath?.path ?? ''),
    );
  }
  return directories;
}
