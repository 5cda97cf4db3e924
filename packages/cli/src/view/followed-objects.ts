/**
 * Tracks a cluster's nodes and pods for the live view, at a cost that does not grow with the cluster. While a kind has
 * few objects, a watch caches them. When it has many, they are only counted, using a list request with a limit of 1.
 */
import { type KubeObject, nodes, pods } from '@flotilla/api';
import { type ApiClient, type ResourceType, createInformer } from '@flotilla/api-client';
import { createTaskGroup, endAll } from '@flotilla/base';
import { type ReadObjects, nodeView, podView } from '@flotilla/cluster/observe';

export interface FollowOptions {
  readonly onChange: () => void;
  /**
   * The maximum number of objects of one kind to watch. Above it, the objects are only counted, until their number
   * falls to half of this limit. Default: 500.
   */
  readonly maxFollowed?: number;
}

export function followObjects(api: ApiClient, options: FollowOptions): { read: ReadObjects; close(): Promise<void> } {
  const ofNodes = followKind(api, { ...options, type: nodes, viewOf: nodeView });
  const ofPods = followKind(api, { ...options, type: pods, viewOf: podView });
  return {
    async read(signal) {
      const [someNodes, somePods] = await Promise.all([ofNodes.read(signal), ofPods.read(signal)]);
      const counted = { nodes: someNodes.count, pods: somePods.count };
      return { nodes: someNodes.views, pods: somePods.views, counted };
    },
    close: () => endAll([ofNodes.close, ofPods.close]),
  };
}

interface KindOptions<T extends KubeObject, View> extends FollowOptions {
  readonly type: ResourceType<T>;
  readonly viewOf: (object: T) => View;
}

function followKind<T extends KubeObject, View>(api: ApiClient, options: KindOptions<T, View>) {
  const { type, onChange, maxFollowed = 500 } = options;
  let watch: ReturnType<typeof watchKind<T, View>> | undefined;
  let lastCount: number | undefined;
  return {
    async read(signal: AbortSignal): Promise<{ readonly views: readonly View[]; readonly count?: number }> {
      if (!watch) {
        const { items, remainingItemCount = 0 } = await api.resource(type).list({ limit: 1, signal });
        const count = items.length + remainingItemCount;
        const limit = lastCount === undefined ? maxFollowed : maxFollowed / 2;
        if (count !== lastCount) onChange();
        lastCount = count;
        if (count > limit) return { views: [], count };
        watch = watchKind(api, options);
      }
      const views = await watch.read(signal);
      if (views.length <= maxFollowed) return { views };
      await watch.close();
      watch = undefined;
      lastCount = views.length;
      return { views: [], count: lastCount };
    },
    close: async (): Promise<void> => await watch?.close(),
  };
}

function watchKind<T extends KubeObject, View>(api: ApiClient, { type, viewOf, onChange }: KindOptions<T, View>) {
  const views = new WeakMap<T, View>();
  // To save memory, the informer's cache stores only each object's identifying metadata, and a WeakMap holds the small
  // summary that the live view shows.
  const transform = (object: T): T => {
    const { name, namespace, uid, resourceVersion } = object.metadata;
    const kept = { metadata: { name, namespace, uid, resourceVersion } } as T;
    views.set(kept, viewOf(object));
    return kept;
  };
  const group = createTaskGroup();
  const informer = createInformer(api, type, { transform });
  informer.onChange({ added: onChange, updated: onChange, deleted: onChange });
  informer.start(group);
  return {
    async read(signal: AbortSignal): Promise<readonly View[]> {
      await informer.waitForSync(signal);
      return informer.list().flatMap((kept) => views.get(kept) ?? []);
    },
    close: () => group.close(),
  };
}
