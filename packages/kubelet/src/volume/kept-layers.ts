/**
 * Writable layers that outlive their containers and pods, as the files of a stopped Docker container do. A pod asks for one with the
 * annotation `dockerAnnotations.keptLayer`.
 *
 * - A layer belongs to a namespace, which comes from the pod's metadata and never from the annotation.
 * - One pod at a time uses a layer, and only on top of the image with which the layer was created.
 * - A layer that no pod uses is removed unless a Service of its namespace lists it in `dockerAnnotations.keptLayers`. The list is on a
 *   Service because every node may read Services, also after it was switched off for a while.
 */
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Pod, type Service, dockerAnnotations, isFinished } from '@flotilla/api';
import { type Clock, OperatingError, isRecord } from '@flotilla/base';
import { readJson, removeTree } from '@flotilla/linux';
import { identityOf } from '../pod/pod-identity.ts';

export interface KeptLayers {
  /**
   * Returns the directory of the layer for the pod's first container, or undefined if the pod asks for none.
   * @throws OperatingError `CONTAINER_CONFIG` for an invalid annotation
   */
  acquire(pod: Pod, imageId: string): string | undefined;
  /** Removes the layers that are neither in use nor listed by their Service. The node's pods must be known by then. */
  removeUnwanted(): Promise<void>;
}

export interface KeptLayersOptions {
  readonly directory: string;
  readonly clock: Clock;
  listPods(): readonly Pod[];
  /** Returns undefined while the Services are not known. */
  listServices(): readonly Service[] | undefined;
}

/** The record of a layer's last use, which is stored in its directory. */
interface LayerUse {
  readonly namespace: string;
  readonly service: string;
  readonly key: string;
  readonly imageId: string;
  readonly podUid: string;
  readonly usedAtMs: number;
}

interface Layer extends LayerUse {
  readonly path: string;
}

const recordName = 'use.json';
/** A layer is renamed first, so that no pod gets one that is half removed. */
const removedSuffix = '.removed';

export function createKeptLayers({ directory, clock, listPods, listServices }: KeptLayersOptions): KeptLayers {
  const paths = (): string[] =>
    existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [];
  /** The most recently used layer comes first. */
  const readLayers = (): Layer[] =>
    paths()
      .filter((path) => !path.endsWith(removedSuffix))
      .flatMap((path) => {
        const use = readJson(join(path, recordName), isLayerUse);
        return use ? [{ ...use, path }] : [];
      })
      .sort((a, b) => b.usedAtMs - a.usedAtMs);
  const activePodUids = (): ReadonlySet<string> =>
    new Set(listPods().flatMap((pod) => (isFinished(pod) ? [] : identityOf(pod).uid)));

  return {
    acquire(pod, imageId) {
      const request = parseRequest(pod);
      if (!request) return undefined;
      const { namespace, uid: podUid } = identityOf(pod);
      const use = { ...request, namespace, imageId, podUid, usedAtMs: clock.wallMs() };
      const active = activePodUids();
      const fitting = readLayers().filter((layer) => hasSameKey(layer, use) && layer.imageId === imageId);
      const found = fitting.find((one) => one.podUid === podUid) ?? fitting.find((one) => !active.has(one.podUid));
      const path = found?.path ?? join(directory, randomUUID());
      // Setuid programs that a container's root creates must be unreachable for host users.
      mkdirSync(path, { recursive: true, mode: 0o700 });
      writeUse(path, use);
      return path;
    },
    async removeUnwanted() {
      if (paths().length === 0) return;
      const services = listServices();
      if (!services) return;
      const active = activePodUids();
      const layers = readLayers();
      const kept = layers.filter(({ podUid }) => active.has(podUid));
      for (const layer of layers.filter(({ podUid }) => !active.has(podUid))) {
        if (kept.filter((other) => hasSameKey(other, layer)).length < wantedCount(layer, services)) kept.push(layer);
      }
      const unwanted = paths().filter((path) => !kept.some((layer) => layer.path === path));
      for (const path of unwanted) if (!path.endsWith(removedSuffix)) renameSync(path, path + removedSuffix);
      for (const path of paths()) if (path.endsWith(removedSuffix)) await removeTree(path);
    },
  };
}

function parseRequest({ metadata }: Pod): Pick<LayerUse, 'service' | 'key'> | undefined {
  const text = metadata.annotations?.[dockerAnnotations.keptLayer];
  if (text === undefined) return undefined;
  const [, service, key] = /^([-a-z0-9]{1,63})\/([-a-z0-9]{1,63})$/.exec(text) ?? [];
  if (service !== undefined && key !== undefined) return { service, key };
  throw new OperatingError('CONTAINER_CONFIG', `the annotation ${dockerAnnotations.keptLayer} must be SERVICE/KEY`);
}

function hasSameKey(a: LayerUse, b: LayerUse): boolean {
  return a.namespace === b.namespace && a.service === b.service && a.key === b.key;
}

/** Returns how many layers with this layer's key its Service wants a node to keep. */
function wantedCount({ namespace, service, key }: LayerUse, services: readonly Service[]): number {
  const owner = services.find(({ metadata }) => metadata.namespace === namespace && metadata.name === service);
  const entries = owner?.metadata.annotations?.[dockerAnnotations.keptLayers]?.split(',') ?? [];
  return Number(entries.find((entry) => entry.startsWith(`${key}=`))?.slice(key.length + 1) ?? 0);
}

/** The record is synced, because a layer whose record is lost in a power failure would be removed. */
function writeUse(layer: string, use: LayerUse): void {
  const path = join(layer, recordName);
  writeFileSync(`${path}.tmp`, JSON.stringify(use), { flush: true });
  renameSync(`${path}.tmp`, path);
}

function isLayerUse(value: unknown): value is LayerUse {
  return isRecord(value) && typeof value['podUid'] === 'string' && typeof value['usedAtMs'] === 'number';
}
