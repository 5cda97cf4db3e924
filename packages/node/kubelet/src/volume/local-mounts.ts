/**
 * Provides pods with the directories of the built-in provisioner's volumes, and tracks which pods use each claim.
 *
 * A volume's directory is created for its first pod, but is mounted only after the provisioner has recorded its
 * creation in the cluster. From then on, a missing directory is an error, because creating an empty one would hide the
 * data loss.
 *
 * A hold is a lock on the PersistentVolume that blocks new mounts. Holds are free of races because of this order: a
 * mount is registered before it reads the PersistentVolume, and the holder calls `usersOf` after it has written the
 * hold. So each mount either sees the hold, or is reported by `usersOf`.
 */
import { chmodSync, mkdirSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import {
  type PersistentVolume,
  type Pod,
  type VolumeHold,
  claimNamesOf,
  directoryOnNode,
  everyNode,
  missingVolumeRemedy,
  nodeOfVolume,
  persistentVolumes,
  readHold,
  sharedVolumeLabel,
} from '@flotilla/api';
import { keyOf, nameKey } from '@flotilla/api-client';
import { OperatingError, poll, syncDirectory } from '@flotilla/base';
import { podIdentityOf, podUidLabel } from '../pod/pod-identity.ts';
import { type DirectoryUsersOptions, awaitDeletedPods, trackDirectoryUsers } from './directory-users.ts';
import type { BoundClaim, ClaimedPath } from './claims.ts';
import { findMissingDisk } from './volume-disks.ts';

export interface LocalMounts {
  /**
   * Returns the directory of a built-in provisioner's volume for a pod, and creates the directory on first use.
   * @throws OperatingError `MOUNT_FAILED` if the volume has a hold (a lock that blocks new mounts), is on another node,
   *   or has lost its directory
   */
  mount(pod: Pod, bound: BoundClaim, signal: AbortSignal): Promise<ClaimedPath>;
  /**
   * Checks a PersistentVolume that is not from the built-in provisioner before it is mounted. If it shares the
   * directory of a provisioned volume, holds (locks that block new mounts) apply to it too, and its path is updated to
   * that directory's current location.
   * @returns the PersistentVolume with the path to mount
   * @throws OperatingError `MOUNT_FAILED` if the volume is held
   */
  admit(pod: Pod, bound: BoundClaim, signal: AbortSignal): Promise<PersistentVolume>;
  /** Removes a pod from the users of its claims. Call it when all its containers have stopped. */
  release(pod: Pod): void;
  /** Returns the UIDs of the pods on this node that may be using the claim. */
  usersOf(claim: { readonly namespace: string; readonly name: string }): Promise<readonly string[]>;
  /** Returns the pods that have mounted a volume's directory. */
  podsUsing(directory: string, signal: AbortSignal): Promise<readonly Pod[]>;
}

export interface LocalMountsOptions extends DirectoryUsersOptions {
  /** The directory that contains the volumes' directories. Default: the path in each PersistentVolume is used. */
  readonly root: string | undefined;
  /** Called after a volume's directory has been created, so that the creation can be reported to the provisioner. */
  created(): void;
}

export type MountDecision =
  | { readonly action: 'mount' | 'create' | 'await record'; readonly path: string }
  | { readonly action: 'refuse'; readonly reason: string };

interface MountSituation {
  readonly nodeName: string;
  readonly root: string | undefined;
  exists(path: string): boolean;
  /** Returns the problem if the directory is only the mount point of a missing disk. */
  findMissingDisk(root: string, directory: string): string | undefined;
}

const describeHold = ({ purpose }: VolumeHold): string => `is held for ${purpose}; the pod starts when that has ended`;

export function decideMount(volume: PersistentVolume, situation: MountSituation): MountDecision {
  const { nodeName, root, exists } = situation;
  const { claimRef, hostPath, local } = volume.spec;
  const claim = { namespace: claimRef?.namespace, name: claimRef?.name ?? '' };
  const refuse = (why: string): MountDecision => ({ action: 'refuse', reason: `claim ${nameKey(claim)} ${why}` });
  const [hold, home, directory] = [readHold(volume), nodeOfVolume(volume), directoryOnNode(volume, nodeName)];
  if (!directory) return refuse('has no directory');
  if (hold) return refuse(describeHold(hold));
  if (home !== undefined && home !== everyNode && home !== nodeName)
    return refuse(`is on node ${home}, so the pod must be recreated there`);
  const path = join(root ?? dirname((hostPath ?? local)?.path ?? ''), directory.name);
  if (!directory.wasCreated) return { action: exists(path) ? 'await record' : 'create', path };
  const missingDisk = situation.findMissingDisk(dirname(path), directory.name);
  if (missingDisk !== undefined) return refuse(`has no data, because ${missingDisk}`);
  if (exists(path)) return { action: 'mount', path };
  const remedy = missingVolumeRemedy(volume, nodeName);
  return refuse(
    `has lost its data: the directory ${path} is missing. If its disk is not mounted, mount it. Otherwise ${remedy}`,
  );
}

/**
 * If a PersistentVolume shares the directory of a provisioned volume, returns a copy with that directory's current
 * path. Any other PersistentVolume is returned unchanged. The stored path is wrong after the state directory has been
 * moved, and in a copied cluster it would point to the original cluster's data.
 */
export function relocateSharedVolume(volume: PersistentVolume, root: string | undefined): PersistentVolume {
  const { hostPath } = volume.spec;
  if (!hostPath || root === undefined || volume.metadata.labels?.[sharedVolumeLabel] === undefined) return volume;
  return { ...volume, spec: { ...volume.spec, hostPath: { ...hostPath, path: join(root, basename(hostPath.path)) } } };
}

const recordPollMs = 100;
/**
 * How long a mount waits for the provisioner to record a new directory. After that the mount fails, and the pod's
 * worker retries later.
 */
const recordTimeoutMs = 10_000;

export function createLocalMounts(options: LocalMountsOptions): LocalMounts {
  const { client, nodeName, root, runtime, clock } = options;
  /** Maps each pod's UID to the keys of the claims whose directories the pod has been given. */
  const granted = new Map<string, Set<string>>();
  const attempts = new Set<Promise<unknown>>();
  const exists = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;

  const users = trackDirectoryUsers(options);
  const grant = (pod: Pod, { claim }: BoundClaim, path: string): void => {
    users.admit(pod, claim, basename(path));
    const { uid } = podIdentityOf(pod);
    granted.set(uid, (granted.get(uid) ?? new Set<string>()).add(keyOf(claim)));
  };

  /**
   * Reads the current PersistentVolume and calls `decide` with it. The attempt is registered, so that `usersOf` can
   * wait for its result.
   */
  const attempt = <T>(bound: BoundClaim, signal: AbortSignal, decide: (volume: PersistentVolume) => T): Promise<T> => {
    const running = client.resource(persistentVolumes).get(bound.persistentVolume.metadata, { signal }).then(decide);
    attempts.add(running);
    return running.finally(() => attempts.delete(running));
  };

  return {
    async mount(pod, bound, signal) {
      await awaitDeletedPods(options, pod, signal);
      const mounted = await poll(
        async () => {
          const decision = await attempt(bound, signal, (volume) => {
            const decided = decideMount(volume, { nodeName, root, exists, findMissingDisk });
            if (decided.action === 'mount') grant(pod, bound, decided.path);
            return decided;
          });
          if (decision.action === 'refuse') throw new OperatingError('MOUNT_FAILED', decision.reason);
          if (decision.action === 'mount') {
            const takesGroup = bound.persistentVolume.spec.local !== undefined;
            return { path: takesGroup ? realpathSync(decision.path) : decision.path, takesGroup };
          }
          if (decision.action === 'create' && !exists(decision.path)) await createDirectory(decision.path);
          options.created();
          return undefined;
        },
        { clock, signal, interval: recordPollMs, timeoutMs: recordTimeoutMs },
      );
      if (mounted) return mounted;
      const text = `the provisioner has not yet recorded the new directory of claim ${keyOf(bound.claim)}`;
      throw new OperatingError('MOUNT_FAILED', text);
    },
    async admit(pod, bound, signal) {
      if (bound.persistentVolume.metadata.labels?.[sharedVolumeLabel] === undefined) return bound.persistentVolume;
      return await attempt(bound, signal, (volume) => {
        const hold = readHold(volume);
        if (hold) throw new OperatingError('MOUNT_FAILED', `claim ${keyOf(bound.claim)} ${describeHold(hold)}`);
        const relocated = relocateSharedVolume(volume, root);
        const path = relocated.spec.hostPath?.path ?? '';
        const missingDisk = root && findMissingDisk(root, basename(path));
        if (missingDisk) throw new OperatingError('MOUNT_FAILED', missingDisk);
        grant(pod, bound, path);
        return relocated;
      });
    },
    release(pod) {
      granted.delete(podIdentityOf(pod).uid);
      users.release(pod);
    },
    podsUsing: users.podsUsing,
    async usersOf(claim) {
      await Promise.allSettled(attempts);
      const uids = new Set([...granted].flatMap(([uid, claims]) => (claims.has(nameKey(claim)) ? [uid] : [])));
      // Also check the running containers, which an earlier kubelet may have started. If a container's pod is unknown,
      // assume that it uses the claim.
      const { containers } = await runtime.listContainers({});
      const known = new Map(options.pods().map((pod) => [podIdentityOf(pod).uid, pod]));
      for (const { labels, state } of containers) {
        const uid = labels[podUidLabel];
        if (uid === undefined || state !== 'CONTAINER_RUNNING') continue;
        const pod = known.get(uid);
        if (!pod || (pod.metadata.namespace === claim.namespace && claimNamesOf(pod).includes(claim.name)))
          uids.add(uid);
      }
      return [...uids];
    },
  };
}

async function createDirectory(path: string): Promise<void> {
  mkdirSync(path);
  // Make the directory world-writable, because containers may run as any user.
  chmodSync(path, 0o777);
  for (const directory of [path, dirname(path)]) await syncDirectory(directory);
}
