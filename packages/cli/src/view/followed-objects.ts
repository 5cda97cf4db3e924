/** The nodes and pods of a cluster, kept by watches. A list each second would be most of the work of a large cluster. */
import { type KubeObject, nodes, pods } from '@flotilla/api';
import { type ApiClient, type ResourceType, createInformer } from '@flotilla/api-client';
import type { TaskGroup } from '@flotilla/base';
import { type ReadObjects, nodeView, podView } from '@flotilla/cluster/observe';

/** Follows for as long as the group lives. */
export function followObjects(api: ApiClient, group: TaskGroup, onChange: () => void): ReadObjects {
  const follow = <T extends KubeObject, View>(type: ResourceType<T>, viewOf: (object: T) => View) => {
    const views = new WeakMap<T, View>();
    // The cache keeps the identity of an object and its view, and nothing else.
    const transform = (object: T): T => {
      const { name, namespace, uid, resourceVersion } = object.metadata;
      const kept = { metadata: { name, namespace, uid, resourceVersion } } as T;
      views.set(kept, viewOf(object));
      return kept;
    };
    const informer = createInformer(api, type, { transform });
    informer.onChange({ added: onChange, updated: onChange, deleted: onChange });
    informer.start(group);
    return async (signal: AbortSignal): Promise<readonly View[]> => {
      await informer.waitForSync(signal);
      return informer.list().flatMap((kept) => views.get(kept) ?? []);
    };
  };
  const [readNodes, readPods] = [follow(nodes, nodeView), follow(pods, podView)];
  return async (signal) => ({ nodes: await readNodes(signal), pods: await readPods(signal) });
}
