/**
 * Reads static pods, which are defined by manifest files on the node, such as the pods that the cluster needs in order
 * to start. Each file contains one pod, in YAML or JSON. Changing a file replaces its pod, and deleting the file
 * terminates the pod.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { parseYaml } from '@flotilla/base/parse-yaml';
import {
  decodeObject,
  pods,
  timestamp,
  type Pod,
  mirrorPodAnnotation,
  withAppArmorFields,
  withPodLevelDefaults,
} from '@flotilla/api';
import { type Clock, type Logger, errorMessageOf, repeat, sleep } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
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

/** The interval at which the manifest directory is read again if no filesystem notification arrives. */
const rereadMs = 20_000;
/**
 * The delay between a filesystem notification and reading the directory, because a file may be written in several
 * steps.
 */
const settleMs = 100;

/**
 * Watches the manifest directory until the signal is aborted. An invalid file is logged once, and the pod from its last
 * valid version keeps running.
 */
export async function followStaticPods(options: StaticPodsOptions, signal: AbortSignal): Promise<void> {
  const { directory, clock, logger } = options;
  const known = new Map<string, { readonly text: string; readonly pod: Pod | undefined }>();
  let hasChanged = true;
  const round = async (): Promise<void> => {
    const noticed = new AbortController();
    const watch = watchDirectory(directory, () => noticed.abort());
    const names = existsSync(directory) ? readdirSync(directory).filter((name) => !name.startsWith('.')) : [];
    for (const name of [...known.keys()].filter((one) => !names.includes(one))) hasChanged = known.delete(name);
    for (const name of names) {
      const before = known.get(name);
      try {
        const text = readTextFile(join(directory, name));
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
  };
  await repeat(round, { clock, signal, periodMs: settleMs });
}

/**
 * Parses a static pod's manifest, applies defaults, and validates the pod.
 * @throws ApiError or Error if the manifest is invalid
 */
export function readStaticPod(text: string, { nodeName, clock }: Pick<StaticPodsOptions, 'nodeName' | 'clock'>): Pod {
  const { value } = parseYaml(text, { allowsRepeatedKeys: true });
  const { object } = decodeObject(pods, value);
  const hash = createHash('sha256').update(nodeName).update(text).digest('hex').slice(0, 32);
  const { metadata, spec } = pods.resource.defaults(pods.resource.strategy.dropDisabledFields(object));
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
    // Tolerate all NoExecute taints, because a static pod must keep running whatever the state of its node.
    spec: {
      ...withPodLevelDefaults(spec),
      nodeName,
      tolerations: [...(spec.tolerations ?? []), { operator: 'Exists', effect: 'NoExecute' }],
    },
  };
  const errors = pods.resource.validate(pod);
  if (errors.length > 0) throw new Error(errors.map(({ field, message }) => `${field}: ${message}`).join('; '));
  return withAppArmorFields(pod);
}

/**
 * Builds the mirror pod that represents a static pod in the API server. Changes to the mirror pod do not affect the
 * static pod.
 */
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
