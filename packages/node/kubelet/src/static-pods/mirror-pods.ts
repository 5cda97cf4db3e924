/**
 * Maintains a mirror pod in the API server for each static pod. It creates the mirror pod, recreates it if it is
 * deleted, and deletes it when the static pod is removed.
 */
import { pods, type Node, type Pod } from '@flotilla/api';
import { type ApiClient, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, type NextRound, Wakeup, repeat } from '@flotilla/base';
import { staticUidOf } from '../pod/pod-source.ts';
import { buildMirrorPod } from './static-pods.ts';

export interface MirrorPodsOptions {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the Node, which owns the mirror pods, or undefined until the Node is registered. */
  node(): Node | undefined;
  /** Returns the node's static pods, or undefined until the manifests have been read. */
  staticPods(): readonly Pod[] | undefined;
  /** Returns the node's mirror pods that exist in the API server. */
  mirrors(): readonly Pod[];
}

export interface MirrorPods {
  /** Triggers a sync. */
  resync(): void;
  /** Syncs the mirror pods periodically and on demand, until the signal is aborted. */
  run(signal: AbortSignal): Promise<void>;
}

const resyncMs = 10_000;
/** The pause after a failed sync, and while the Node is unknown. */
const shortPauseMs = 1_000;

export function createMirrorPods(options: MirrorPodsOptions): MirrorPods {
  const { client, clock, logger } = options;
  const resource = client.resource(pods);
  const wakeup = new Wakeup();

  const remove = async ({ metadata }: Pod, signal: AbortSignal): Promise<void> => {
    const { namespace = '', name, uid = '' } = metadata;
    const request = { gracePeriodSeconds: 0, preconditions: { uid } };
    await unlessNotFound(resource.delete({ namespace, name }, request, { signal }));
  };

  const converge = async (staticPods: readonly Pod[], nodeUid: string, signal: AbortSignal): Promise<void> => {
    const wanted = new Map(staticPods.map((pod) => [pod.metadata.uid ?? '', pod]));
    for (const mirror of options.mirrors()) {
      const uid = staticUidOf(mirror) ?? '';
      if (wanted.has(uid) && mirror.metadata.deletionTimestamp === undefined) wanted.delete(uid);
      else await remove(mirror, signal);
    }
    for (const pod of wanted.values()) {
      // AlreadyExists is harmless: either the previous mirror pod is still being deleted, or the informer has not
      // seen the new one yet.
      await unlessAlreadyExists(resource.create(buildMirrorPod(pod, nodeUid), { signal }));
    }
  };

  return {
    resync: wakeup.wake,
    async run(signal) {
      const warning = { logger, message: 'failed to sync mirror pods' };
      const round = async (): Promise<NextRound> => {
        const [uid, staticPods] = [options.node()?.metadata.uid, options.staticPods()];
        if (uid !== undefined && staticPods) await converge(staticPods, uid, signal);
        return { delayMs: uid === undefined ? shortPauseMs : resyncMs };
      };
      await repeat(round, { clock, signal, periodMs: resyncMs, backoff: shortPauseMs, wakeup, warning });
    },
  };
}
