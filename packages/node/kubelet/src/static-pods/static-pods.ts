/**
 * Static pods: pods defined by manifest files on the node, such as those that the cluster needs in order to start. Each
 * file holds one pod, in YAML or JSON. Changing a file replaces its pod, and deleting it terminates the pod.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { decodeObject, pods, timestamp, type Pod, mirrorPodAnnotation } from '@flotilla/api';
import { errorMessageOf, sleep, type Clock, type Logger } from '@flotilla/base';
import { watchDirectory } from '@flotilla/cri';
import { sourceAnnotation } from '../pod/pod-source.ts';

export interface StaticPodsOptions {
  readonly directory: string;
  readonly nodeName: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called with all static pods, at the start and after each change. */
  changed(pods: readonly Pod[]): void;
}

/** Without any notification, the directory is read again after this time. */
const rereadMs = 20_000;
/** A file may be written in pieces, so the directory is read only this long after a notification. */
const settleMs = 100;

/** Runs until the signal is aborted. An invalid file is reported once, and the pod that it described before stays. */
export async function followStaticPods(options: StaticPodsOptions, signal: AbortSignal): Promise<void> {
  const { directory, clock, logger } = options;
  const known = new Map<string, { readonly text: string; readonly pod: Pod | undefined }>();
  let hasChanged = true;
  while (!signal.aborted) {
    const noticed = new AbortController();
    const watch = watchDirectory(directory, () => noticed.abort());
    const names = existsSync(directory) ? readdirSync(directory).filter((name) => !name.startsWith('.')) : [];
    for (const name of [...known.keys()].filter((one) => !names.includes(one))) hasChanged = known.delete(name);
    for (const name of names) {
      const before = known.get(name);
      try {
        const text = readFileSync(join(directory, name), 'utf8');
        if (text === before?.text) continue;
        known.set(name, { text, pod: before?.pod });
        known.set(name, { text, pod: readStaticPod(text, options) });
        hasChanged = true;
      } catch (error) {
        logger.error('invalid static pod manifest', { file: join(directory, name), reason: errorMessageOf(error) });
      }
    }
    if (hasChanged) options.changed([...known.values()].flatMap(({ pod }) => pod ?? []));
    hasChanged = false;
    await sleep(clock, rereadMs, signal, noticed.signal);
    watch.close();
    await sleep(clock, settleMs, signal);
  }
}

/** @throws ApiError or Error if the manifest is invalid */
export function readStaticPod(text: string, { nodeName, clock }: Pick<StaticPodsOptions, 'nodeName' | 'clock'>): Pod {
  const { object } = decodeObject(pods, parse(text));
  const hash = createHash('sha256').update(nodeName).update(text).digest('hex').slice(0, 32);
  const { metadata, spec } = pods.resource.defaults(object);
  const pod: Pod = {
    ...object,
    metadata: {
      ...metadata,
      name: `${metadata.name}-${nodeName}`,
      namespace: metadata.namespace ?? 'default',
      uid: hash,
      resourceVersion: '0',
      annotations: {
        ...metadata.annotations,
        'kubernetes.io/config.hash': hash,
        'kubernetes.io/config.seen': timestamp(clock.wallMs()),
        [sourceAnnotation]: 'file',
      },
    },
    // Static pods stay on their node, whatever happens to the node.
    spec: {
      ...spec,
      nodeName,
      tolerations: [...(spec.tolerations ?? []), { operator: 'Exists', effect: 'NoExecute' }],
    },
  };
  const errors = pods.resource.validate(pod);
  if (errors.length > 0) throw new Error(errors.map(({ field, message }) => `${field}: ${message}`).join('; '));
  return pod;
}

/** The mirror pod, which shows a static pod in the API server. Changing it does not affect the static pod. */
export function buildMirrorPod({ metadata, ...pod }: Pod, nodeUid: string): Pod {
  const { name, namespace, labels, annotations, uid = '' } = metadata;
  const owner = { apiVersion: 'v1', kind: 'Node', name: pod.spec.nodeName ?? '', uid: nodeUid, controller: true };
  return {
    ...pod,
    metadata: {
      name,
      namespace,
      labels,
      annotations: { ...annotations, [mirrorPodAnnotation]: uid },
      ownerReferences: [owner],
    },
  };
}
