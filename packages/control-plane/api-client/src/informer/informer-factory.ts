/**
 * A factory of shared informers. Each resource is listed and watched only once, no matter how many consumers use its
 * informer.
 */
import type { KubeObject } from '@flotilla/api';
import type { TaskGroup } from '@flotilla/base';
import type { ApiClient, ResourceType } from '../client/client.ts';
import { type Informer, type InformerOptions, createInformer } from './informer.ts';

/** The informer options that can be set separately for each kind. */
export type KindInformerOptions<T extends KubeObject> = Pick<
  InformerOptions<T>,
  'indexers' | 'transform' | 'hints' | 'isCollectionGone'
>;

export interface InformerFactory {
  /**
   * Returns the shared informer of a kind. The first call creates the informer, and the options of later calls are
   * ignored.
   */
  informer<T extends KubeObject>(type: ResourceType<T>, options?: KindInformerOptions<T>): Informer<T>;
  /** Starts the informers that are not running yet. */
  start(group: TaskGroup): void;
  waitForSync(signal: AbortSignal): Promise<void>;
  /**
   * Resolves when every cache has reached the store revision `revision`. A new leader must wait for this before it
   * acts.
   */
  waitForRevision(revision: number, signal: AbortSignal): Promise<void>;
}

export function createInformerFactory(
  client: ApiClient,
  options: Omit<InformerOptions<KubeObject>, 'indexers' | 'transform'> = {},
): InformerFactory {
  const informers = new Map<string, Informer<KubeObject>>();
  const started = new Set<Informer<KubeObject>>();
  const all = async (wait: (informer: Informer<KubeObject>) => Promise<void>): Promise<void> => {
    await Promise.all([...informers.values()].map(wait));
  };

  return {
    informer<T extends KubeObject>(type: ResourceType<T>, own: KindInformerOptions<T> = {}) {
      const key = `${type.group}/${type.version}/${type.plural}`;
      const known = informers.get(key);
      // The cast is safe because the same group, version and plural always denote the same type T.
      if (known) return known as unknown as Informer<T>;
      const made = createInformer<T>(client, type, { ...options, ...own });
      informers.set(key, made as unknown as Informer<KubeObject>);
      return made;
    },
    start(group) {
      for (const informer of informers.values()) {
        if (!started.has(informer)) informer.start(group);
        started.add(informer);
      }
    },
    waitForSync: (signal) => all((informer) => informer.waitForSync(signal)),
    waitForRevision: (revision, signal) => all((informer) => informer.waitForRevision(revision, signal)),
  };
}
