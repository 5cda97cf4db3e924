/**
 * Runs admission for a new pod without an API server, for `flotilla simulate`. Only the plugins that affect the pod's
 * resource requests, priority and placement are run.
 */
import {
  type Kind,
  type KubeObject,
  type Pod,
  limitRanges,
  pods,
  priorityClasses,
  runtimeClasses,
} from '@flotilla/api';
import { anonymous } from '../../request/user.ts';
import type { AdmissionAttributes, ClusterReader } from '../plugin.ts';
import { limitRanger } from './limit-ranger.ts';
import { priority } from './priority.ts';
import { runtimeClass } from './runtime-class.ts';

const plugins = [limitRanger, priority, runtimeClass];

/** The kinds that `foreseenPod` reads. */
export const foreseeingKinds: readonly Kind[] = [limitRanges, priorityClasses, runtimeClasses];

/**
 * Returns the pod as admission would store it in a cluster that contains `objects`.
 * @throws ApiError if admission would reject the pod.
 */
export async function foreseenPod(pod: Pod, objects: readonly KubeObject[]): Promise<Pod> {
  const cluster = readerOf(objects);
  let admitted = pod;
  for (const plugin of plugins) admitted = (await plugin.mutate?.(creationOf(admitted), cluster)) as Pod;
  for (const plugin of plugins) await plugin.validate?.(creationOf(admitted), cluster);
  return admitted;
}

function readerOf(objects: readonly KubeObject[]): ClusterReader {
  const list = <T extends KubeObject>({ kind }: Kind<T>, namespace = ''): readonly T[] =>
    objects.filter((one): one is T => one.kind === kind && (namespace === '' || one.metadata.namespace === namespace));
  return {
    list: (kind, namespace) => Promise.resolve(list(kind, namespace)),
    hasNone: (kind) => list(kind).length === 0,
    awaitParameters: () => undefined,
    get: (kind, name, namespace) =>
      Promise.resolve(list(kind, namespace).findLast(({ metadata }) => metadata.name === name)),
  };
}

const creationOf = (pod: Pod): AdmissionAttributes => ({
  subject: { type: 'write' },
  user: anonymous,
  operation: 'CREATE',
  options: undefined,
  kind: pods,
  resource: { group: pods.group, resource: pods.plural },
  subresource: '',
  namespace: pod.metadata.namespace ?? '',
  name: pod.metadata.name,
  dryRun: true,
  object: pod,
  current: undefined,
  warn: () => undefined,
  annotate: () => undefined,
});
