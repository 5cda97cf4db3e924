/**
 * Watches the ConfigMaps and Secrets that are mounted as volumes. Each object has its own watch, because a node may
 * read only the objects that its pods use. All pods of the node share that watch.
 */
import { configMaps, secrets, type KubeObject } from '@flotilla/api';
import { createInformer, type ApiClient, type Informer } from '@flotilla/api-client';
import { createTaskGroup, type Clock, type Logger, type TaskGroup } from '@flotilla/base';
import type { ConfigObjectKey } from '../../pod/config-objects.ts';

export interface ConfigWatches {
  /**
   * Calls `seen` with the object's resourceVersion, initially and after each change. It passes undefined when the
   * object is deleted.
   * @returns a function that stops the calls
   */
  follow(key: ConfigObjectKey, seen: (revision: string | undefined) => void): () => void;
  close(): Promise<void>;
}

interface Watch {
  readonly informer: Informer<KubeObject>;
  readonly group: TaskGroup;
  followers: number;
}

export interface ConfigWatchesOptions {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function createConfigWatches({ client, clock, logger }: ConfigWatchesOptions): ConfigWatches {
  const watches = new Map<string, Watch>();

  const open = ({ kind, namespace, name }: ConfigObjectKey): Watch => {
    const type = kind === 'configmap' ? configMaps : secrets;
    const options = { namespace, fieldSelector: `metadata.name=${name}`, clock, logger };
    const watch = {
      informer: createInformer<KubeObject>(client, { ...type, model: undefined }, options),
      group: createTaskGroup(),
      followers: 0,
    };
    watch.informer.start(watch.group);
    return watch;
  };

  return {
    follow(key, seen) {
      const id = `${key.kind}/${key.namespace}/${key.name}`;
      const watch = watches.get(id) ?? open(key);
      watches.set(id, watch);
      watch.followers++;
      const leave = watch.informer.onChange({
        added: ({ metadata }) => seen(metadata.resourceVersion),
        updated: (_old, { metadata }) => seen(metadata.resourceVersion),
        deleted: () => seen(undefined),
      });
      return () => {
        leave();
        if (--watch.followers > 0) return;
        watches.delete(id);
        void watch.group.close();
      };
    },
    async close() {
      await Promise.all([...watches.values()].map(({ group }) => group.close()));
    },
  };
}
