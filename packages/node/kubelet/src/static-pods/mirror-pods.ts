/**
 * Maintains a mirror pod in the API server for each static pod. It creates the mirror pod, recreates it if it is
 * deleted, and deletes it when the static pod is removed.
 */
import { pods, type Node, type Pod } from '@flotilla/api';
import { isAlreadyExists, isNotFound, type ApiClient } from '@flotilla/api-client';
import { errorMessageOf, sleep, type Clock, type Logger } from '@flotilla/base';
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
const retryMs = 1_000;

export function createMirrorPods(options: MirrorPodsOptions): MirrorPods {
  const { client, clock, logger } = options;
  const resource = client.resource(pods);
  let nudge = new AbortController();

  const remove = async ({ metadata }: Pod, signal: AbortSignal): Promise<void> => {
    const { namespace = '', name, uid = '' } = metadata;
    const request = { gracePeriodSeconds: 0, preconditions: { uid } };
    await resource.delete({ namespace, name }, request, { signal }).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  };

  const converge = async (staticPods: readonly Pod[], nodeUid: string, signal: AbortSignal): Promise<void> => {
    const wanted = new Map(staticPods.map((pod) => [pod.metadata.uid ?? '', pod]));
    for (const mirror of options.mirrors()) {
      const uid = staticUidOf(mirror) ?? '';
      if (wanted.has(uid) && mirror.metadata.deletionTimestamp === undefined) wanted.delete(uid);
      else await remove(mirror, signal);
    }
    for (const pod of wanted.values()) {
      await resource.create(buildMirrorPod(pod, nodeUid), { signal }).catch((error: unknown) => {
        // AlreadyExists is harmless: either the previous mirror pod is still being deleted, or the informer has not
        // seen the new one yet.
        if (!isAlreadyExists(error)) throw error;
      });
    }
  };

  return {
    resync: () => nudge.abort(),
    async run(signal) {
      while (!signal.aborted) {
        nudge = new AbortController();
        const uid = options.node()?.metadata.uid;
        const staticPods = options.staticPods();
        let delayMs = uid === undefined ? retryMs : resyncMs;
        try {
          if (uid !== undefined && staticPods) await converge(staticPods, uid, signal);
        } catch (error) {
          if (signal.aborted) return;
          delayMs = retryMs;
          logger.warn('failed to sync mirror pods', { reason: errorMessageOf(error) });
        }
        await sleep(clock, delayMs, signal, nudge.signal);
      }
    },
  };
}
