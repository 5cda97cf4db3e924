/**
 * The ImageLocality plugin prefers nodes that already have the pod's images: the more bytes are present, the higher the
 * score. An image that only a few nodes have is weighted less, so that the first node to pull it does not attract all
 * replicas.
 */
import type { Pod } from '@flotilla/api';
import { type Plugin, maxNodeScore } from '../../framework/plugin.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';
import type { NodeTable } from '../../nodes/node-table.ts';

const mebibyte = 1024 * 1024;
/**
 * A node scores 0 if it has at most this many bytes of the pod's images. Each image's size is weighted by the fraction
 * of nodes that have the image.
 */
const least = 23 * mebibyte;
/**
 * A node gets the maximum score if it has this many bytes of the pod's images per container. Each image's size is
 * weighted by the fraction of nodes that have the image.
 */
const mostPerContainer = 1000 * mebibyte;

/** One of the pod's images that is present on at least one node. */
interface PresentImage {
  readonly name: string;
  /** The fraction of all nodes that have the image. */
  readonly spread: number;
}

/** Returns an image name as it appears in a node's status, by appending `:latest` if the name has no tag. */
function imageName(name: string): string {
  return name.lastIndexOf(':') <= name.lastIndexOf('/') ? `${name}:latest` : name;
}

const imagesOf = oncePerSpec(({ initContainers = [], containers, volumes = [] }): readonly string[] =>
  [
    ...[...initContainers, ...containers].map(({ image = '' }) => image),
    ...volumes.flatMap(({ image }) => image?.reference ?? []),
  ].map(imageName),
);

const containerCount = ({ spec }: Pod): number => spec.containers.length + (spec.initContainers?.length ?? 0);

function presentImages(pod: Pod, nodes: NodeTable): readonly PresentImage[] {
  return imagesOf(pod).flatMap((name) => {
    const having = nodes.images.nodesWith(name);
    return having ? [{ name, spread: having.size / nodes.nodeCount }] : [];
  });
}

export const imageLocality: Plugin<undefined, readonly PresentImage[]> = {
  name: 'ImageLocality',
  signature(pod, nodes) {
    if (presentImages(pod, nodes).length === 0) return '';
    const spreads = imagesOf(pod).map((name) => [name, nodes.images.nodesWith(name)?.size]);
    return JSON.stringify([nodes.nodeCount, containerCount(pod), spreads]);
  },
  preScore(pod, nodes) {
    const state = presentImages(pod, nodes);
    return state.length === 0 ? { outcome: 'skip' } : { outcome: 'score', state };
  },
  score(pod, nodes, row, images) {
    // Read the image sizes from the node table, because the preScore state is cached and is not updated when a node
    // changes.
    const sizeOf = ({ name }: PresentImage): number => nodes.images.nodesWith(name)?.get(row) ?? 0;
    const bytes = images.reduce((sum, image) => sum + Math.trunc(sizeOf(image) * image.spread), 0);
    const most = mostPerContainer * containerCount(pod);
    return Math.trunc((maxNodeScore * (Math.min(Math.max(bytes, least), most) - least)) / (most - least));
  },
};
