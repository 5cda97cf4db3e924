/**
 * Hands the writable layers that a node kept in format 0 to the Compose replicas of format 1. That can't happen before
 * the start, because only a replica's new pod tells its ID. A layer is `kept-layers/ANY/`, with the record `use.json`.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Pod,
  dockerAnnotation,
  dockerOptionsOf,
  isFinished,
  serviceLabel,
  toShortContainerId,
} from '@flotilla/api';
import { OperatingError, isRecord, removeIfEmpty } from '@flotilla/base';
import type { ReplicasWrapper } from '@flotilla/kubelet';
import { readJson, removeTree } from '@flotilla/linux';

/** `key` is `CONTAINER-ID-SLOT`, or `CONTAINER-ID` for a layer that any replica of the service could use. */
type LayerUse = Readonly<Record<'namespace' | 'service' | 'key' | 'imageId' | 'podUid', string>>;

/** The pod annotations with which format 0 asked for Docker's behavior, including restrictions such as a user. */
const formerAnnotation = /^flotilla[.]dev\/(docker-options|kept-layer|user|networks|fill-volumes|healthcheck)$/;

export function migrateLayers(nodeDirectory: string): ReplicasWrapper {
  const root = join(nodeDirectory, 'kept-layers');
  const isUse = (value: unknown): value is LayerUse => isRecord(value) && typeof value['key'] === 'string';
  const list = () =>
    (existsSync(root) ? readdirSync(root) : []).flatMap((name) => {
      const use = readJson(join(root, name, 'use.json'), isUse);
      return use ? [{ ...use, path: join(root, name) }] : [];
    });
  return (replicas, node) => {
    const isInUse = ({ podUid }: LayerUse): boolean =>
      node.listPods().some((pod) => pod.metadata.uid === podUid && !isFinished(pod));
    // Until the Services are known, every layer may be wanted.
    const hasService = ({ namespace, service }: LayerUse): boolean =>
      node.listServices()?.some(({ metadata }) => metadata.namespace === namespace && metadata.name === service) ??
      true;
    return {
      ...replicas,
      async acquire(pod, run, signal) {
        refuseOutdated(pod);
        const files = await replicas.acquire(pod, run, signal);
        if (files === undefined) return undefined;
        const imageId = replicas.find(pod)?.imageId;
        const layer = list().find((one) => one.imageId === imageId && !isInUse(one) && belongsTo(one, pod));
        if (layer && readdirSync(files).length === 0) renameSync(layer.path, files);
        return files;
      },
      async removeUnwanted() {
        await replicas.removeUnwanted();
        if (!existsSync(root)) return;
        for (const layer of list()) if (!isInUse(layer) && !hasService(layer)) await removeTree(layer.path);
        removeIfEmpty(root);
      },
    };
  };
}

function refuseOutdated({ metadata: { labels = {}, annotations = {} } }: Pod): void {
  const isOutdated =
    !(dockerAnnotation in annotations) && Object.keys(annotations).some((key) => formerAnnotation.test(key));
  if (isOutdated && serviceLabel in labels)
    throw new OperatingError(
      'CONTAINER_CONFIG',
      'an earlier Flotilla created this pod, and the Compose add-on will replace it',
    );
}

/** Repeats how format 1 derives the first ID of a replica. */
function belongsTo({ namespace, service, key }: LayerUse, pod: Pod): boolean {
  const { replica } = dockerOptionsOf(pod);
  if (namespace !== pod.metadata.namespace || service !== replica?.service) return false;
  const [containerId, keySlot] = key.split('-');
  const ownSlot = Object.entries(pod.metadata.labels ?? {}).find(([name]) =>
    /^compose[.]flotilla[.]dev\/slot$/.test(name),
  );
  const identity = [service, containerId, keySlot ?? ownSlot?.[1] ?? 'node', 0].join();
  return replica.id === toShortContainerId(createHash('sha256').update(identity).digest('hex'));
}
