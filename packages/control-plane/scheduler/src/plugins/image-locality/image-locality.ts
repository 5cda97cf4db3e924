/**
 * ImageLocality: a node that has a pod's images already is better, the more bytes the better. An image that few nodes
 * have counts less, so that a first node does not attract all replicas.
 */
import type { Pod } from '@flotilla/api';
import { type Plugin, maxNodeScore } from '../../framework/plugin.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';
import type { NodeTable } from '../../nodes/node-table.ts';

const mebibyte = 1024 * 1024;
/** Fewer bytes than this are no reason to prefer a node. */
const least = 23 * mebibyte;
/** More bytes for each container than this make no difference. */
const mostPerContainer = 1000 * mebibyte;

/** An image that some nodes have. */
interface PresentImage {
  readonly name: string;
  /** The part of all nodes that have it. */
  readonly spread: number;
}

/** The name under which a node's status lists an image: one without a tag means `latest`. */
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
    // The state outlives changes of the nodes, so the sizes come from the table.
    const sizeOf = ({ name }: PresentImage): number => nodes.images.nodesWith(name)?.get(row) ?? 0;
    const bytes = images.reduce((sum, image) => sum + Math.trunc(sizeOf(image) * image.spread), 0);
    const most = mostPerContainer * containerCount(pod);
    return Math.trunc((maxNodeScore * (Math.min(Math.max(bytes, least), most) - least)) / (most - least));
  },
};
