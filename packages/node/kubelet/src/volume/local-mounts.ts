/**
 * Gives pods the directories of the built-in provisioner, and knows which pods have one.
 *
 * A directory is created for a volume's first pod, which gets it only after the cluster has recorded that. From then on a missing
 * directory is an error: an empty one would hide the loss.
 *
 * A hold relies on this order. A mount is registered before it reads the PersistentVolume, and the holder asks for the users after it
 * has written the hold. So each mount either sees the hold, or is among the users.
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
import { type ApiClient, keyOf, nameKey } from '@flotilla/api-client';
import { type Clock, OperatingError, sleep, syncDirectory } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import { podIdentityOf, podUidLabel } from '../pod/pod-identity.ts';
import type { BoundClaim, ClaimedPath } from './claims.ts';

export interface LocalMounts {
  /** @throws OperatingError `MOUNT_FAILED` */
  mount(pod: Pod, bound: BoundClaim, signal: AbortSignal): Promise<ClaimedPath>;
  /**
   * For a volume that is not the provisioner's. One that shares the directory of a provisioned one can be held like that, and is relocated.
   * @returns the volume with the path to mount
   * @throws OperatingError `MOUNT_FAILED`
   */
  admit(pod: Pod, bound: BoundClaim, signal: AbortSignal): Promise<PersistentVolume>;
  /** Called when none of the pod's containers runs any more. */
  release(pod: Pod): void;
  /** The uids of the pods that may be using a claim on this node. */
  usersOf(claim: { readonly namespace: string; readonly name: string }): Promise<readonly string[]>;
}

export interface LocalMountsOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** Holds the volumes. Default: each volume's own path. */
  readonly root: string | undefined;
  readonly runtime: RuntimeService;
  readonly clock: Clock;
  pods(): readonly Pod[];
  /** Called after a directory was created. */
  created(): void;
}

export type MountDecision =
  | { readonly action: 'mount' | 'create' | 'await record'; readonly path: string }
  | { readonly action: 'refuse'; readonly reason: string };

interface MountSituation {
  readonly nodeName: string;
  readonly root: string | undefined;
  exists(path: string): boolean;
}

const describeHold = ({ purpose }: VolumeHold): string => `is held for ${purpose}; the pod starts when that has ended`;

export function decideMount(volume: PersistentVolume, { nodeName, root, exists }: MountSituation): MountDecision {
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
  if (exists(path)) return { action: 'mount', path };
  const remedy = missingVolumeRemedy(volume, nodeName);
  return refuse(
    `has lost its data: the directory ${path} is missing. If its disk is not mounted, mount it. Otherwise ${remedy}`,
  );
}

/**
 * Returns a volume that shares the directory of a provisioned one with that directory's present path, and any other volume unchanged.
 * The stored path is out of date once the state directory was moved. In a copy of a cluster, it would lead to the original's data.
 */
export function relocateSharedVolume(volume: PersistentVolume, root: string | undefined): PersistentVolume {
  const { hostPath } = volume.spec;
  if (!hostPath || root === undefined || volume.metadata.labels?.[sharedVolumeLabel] === undefined) return volume;
  return { ...volume, spec: { ...volume.spec, hostPath: { ...hostPath, path: join(root, basename(hostPath.path)) } } };
}

const recordPollMs = 100;
/** The pod's worker tries again later. */
const recordTimeoutMs = 10_000;

export function createLocalMounts(options: LocalMountsOptions): LocalMounts {
  const { client, nodeName, root, runtime, clock } = options;
  /** Pod uid → the keys of the claims whose directories it was given. */
  const granted = new Map<string, Set<string>>();
  const attempts = new Set<Promise<unknown>>();
  const exists = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;

  const grant = (pod: Pod, { claim }: BoundClaim): void => {
    const { uid } = podIdentityOf(pod);
    granted.set(uid, (granted.get(uid) ?? new Set<string>()).add(keyOf(claim)));
  };

  /** Decides by the volume as it is now. `usersOf` waits for the decision. */
  const attempt = <T>(bound: BoundClaim, signal: AbortSignal, decide: (volume: PersistentVolume) => T): Promise<T> => {
    const running = client.resource(persistentVolumes).get(bound.persistentVolume.metadata, { signal }).then(decide);
    attempts.add(running);
    return running.finally(() => attempts.delete(running));
  };

  const createDirectory = async (path: string): Promise<void> => {
    mkdirSync(path);
    // Containers run as users of their own.
    chmodSync(path, 0o777);
    for (const directory of [path, dirname(path)]) await syncDirectory(directory);
  };

  return {
    async mount(pod, bound, signal) {
      const deadlineMs = clock.monotonicMs() + recordTimeoutMs;
      while (clock.monotonicMs() < deadlineMs) {
        const decision = await attempt(bound, signal, (volume) => {
          const decided = decideMount(volume, { nodeName, root, exists });
          if (decided.action === 'mount') grant(pod, bound);
          return decided;
        });
        if (decision.action === 'refuse') throw new OperatingError('MOUNT_FAILED', decision.reason);
        if (decision.action === 'mount') {
          const takesGroup = bound.persistentVolume.spec.local !== undefined;
          return { path: takesGroup ? realpathSync(decision.path) : decision.path, takesGroup };
        }
        if (decision.action === 'create' && !exists(decision.path)) await createDirectory(decision.path);
        options.created();
        await sleep(clock, recordPollMs, signal);
        signal.throwIfAborted();
      }
      const text = `the provisioner has not yet recorded the new directory of claim ${keyOf(bound.claim)}`;
      throw new OperatingError('MOUNT_FAILED', text);
    },
    async admit(pod, bound, signal) {
      if (bound.persistentVolume.metadata.labels?.[sharedVolumeLabel] === undefined) return bound.persistentVolume;
      return await attempt(bound, signal, (volume) => {
        const hold = readHold(volume);
        if (hold) throw new OperatingError('MOUNT_FAILED', `claim ${keyOf(bound.claim)} ${describeHold(hold)}`);
        grant(pod, bound);
        return relocateSharedVolume(volume, root);
      });
    },
    release: (pod) => void granted.delete(podIdentityOf(pod).uid),
    async usersOf(claim) {
      await Promise.allSettled(attempts);
      const users = new Set([...granted].flatMap(([uid, claims]) => (claims.has(nameKey(claim)) ? [uid] : [])));
      // An earlier kubelet may have started a container. If its pod is unknown, it may have any claim.
      const { containers } = await runtime.listContainers({});
      const known = new Map(options.pods().map((pod) => [podIdentityOf(pod).uid, pod]));
      for (const { labels, state } of containers) {
        const uid = labels[podUidLabel];
        if (uid === undefined || state !== 'CONTAINER_RUNNING') continue;
        const pod = known.get(uid);
        if (!pod || (pod.metadata.namespace === claim.namespace && claimNamesOf(pod).includes(claim.name)))
          users.add(uid);
      }
      return [...users];
    },
  };
}
