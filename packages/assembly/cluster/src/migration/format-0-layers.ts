/**
 * Hands the writable layers that a node kept in format 0 to the Compose replicas of format 1. That can't happen before
 * the start, because only a replica's new pod tells its ID. A layer is `kept-layers/ANY/`, with the record `use.json`.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { type Pod, dockerAnnotation, dockerOptionsOf, serviceLabel, toShortContainerId } from '@flotilla/api';
import { OperatingError, isRecord, removeIfEmpty } from '@flotilla/base';
import type { FormerLayers } from '@flotilla/kubelet';
import { readJson, removeTree } from '@flotilla/linux';

/** `key` is `CONTAINER-ID-SLOT`, or `CONTAINER-ID` for a layer that any replica of the service could use. */
type LayerUse = Readonly<Record<'namespace' | 'service' | 'key' | 'imageId' | 'podUid', string>>;

/** The pod annotations with which format 0 asked for Docker's behavior, including restrictions such as a user. */
const formerAnnotation = /^flotilla[.]dev\/(docker-options|kept-layer|user|networks|fill-volumes|healthcheck)$/;

export function openFormerLayers(nodeDirectory: string): FormerLayers {
  const root = join(nodeDirectory, 'kept-layers');
  const isUse = (value: unknown): value is LayerUse => isRecord(value) && typeof value['key'] === 'string';
  const list = () =>
    (existsSync(root) ? readdirSync(root) : []).flatMap((name) => {
      const use = readJson(join(root, name, 'use.json'), isUse);
      return use ? [{ ...use, path: join(root, name) }] : [];
    });
  return {
    checkPod({ metadata: { labels = {}, annotations = {} } }) {
      const isOutdated =
        !(dockerAnnotation in annotations) && Object.keys(annotations).some((key) => formerAnnotation.test(key));
      if (isOutdated && serviceLabel in labels)
        throw new OperatingError(
          'CONTAINER_CONFIG',
          'an earlier Flotilla created this pod, and the Compose add-on will replace it',
        );
    },
    moveLayer(pod, { imageId, to, isActive }) {
      const layer = list().find((one) => one.imageId === imageId && !isActive(one.podUid) && belongsTo(one, pod));
      if (layer && readdirSync(to).length === 0) renameSync(layer.path, to);
    },
    async removeUnwanted(isWanted) {
      if (!existsSync(root)) return;
      for (const layer of list()) if (!isWanted(layer)) await removeTree(layer.path);
      removeIfEmpty(root);
    },
  };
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
