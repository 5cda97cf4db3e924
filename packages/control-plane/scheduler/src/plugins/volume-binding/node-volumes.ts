/**
 * Determines which volumes a pod's PVCs would be bound to on a given node. The PersistentVolumes are scanned once per
 * pod rather than once per node.
 */
import {
  type Node,
  type NodeMatcher,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type ResourceList,
  type StorageClass,
  csiDrivers,
  csiStorageCapacities,
  matchesLabels,
  matchingVolume,
  persistentVolumes,
  quantityUnits,
  compileLabelSelector,
  selectedNodeAnnotation,
  selectorMatcher,
  storageClassNameOf,
  storageClasses,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { PluginContext } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import type { ClaimState } from './claim-state.ts';

/**
 * How one PVC gets its volume: by binding to an existing PersistentVolume, or by provisioning a new one that the node
 * can access.
 */
export type VolumeChoice =
  | { readonly type: 'bind'; readonly claim: PersistentVolumeClaim; readonly volume: PersistentVolume }
  | {
      readonly type: 'provision';
      readonly claim: PersistentVolumeClaim;
      readonly node: string;
      /** The free bytes that the driver publishes for the node, if it does. */
      readonly capacity?: number | undefined;
    };

/** The storage from which a new volume can be provisioned. */
type Space = Pick<Extract<VolumeChoice, { readonly type: 'provision' }>, 'capacity'>;

const rejection = (reason: string, remedy: string): Rejection => ({ reasons: [reason], resolvable: false, remedy });
const elsewhere = rejection(
  "node(s) didn't match PersistentVolume's node affinity",
  "it needs the labels required by the node affinity of the pod's volumes",
);
const noVolume = rejection(
  "node(s) didn't find available persistent volumes to bind",
  "it needs an available PersistentVolume for each of the pod's claims, or a StorageClass that can provision one there",
);
const noSpace = rejection(
  'node(s) did not have enough free storage',
  'it needs more storage capacity, or the pod needs a smaller claim',
);
const volumeGone = rejection(
  'node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)',
  'the pod needs a new claim to replace the one whose volume is gone',
);

function reachOf({ spec }: PersistentVolume): NodeMatcher {
  const required = spec.nodeAffinity?.required;
  return required === undefined ? () => true : selectorMatcher(required);
}

export const isVolumeReachable = (volume: PersistentVolume, node: Node): boolean => reachOf(volume)(node);

export interface NodeVolumesInput {
  readonly state: Extract<ClaimState, { readonly outcome: 'ready' }>;
  /** The volume choices reserved for other pods, which the informer caches may not reflect yet. */
  readonly pending: readonly VolumeChoice[];
}

export type VolumeChooser = (node: Node) => readonly VolumeChoice[] | Rejection;

/** The options for giving one unbound PVC a volume. */
interface Offers {
  readonly claim: PersistentVolumeClaim;
  /**
   * The existing PersistentVolumes that satisfy the PVC, smallest first. `isNear` checks whether a node can access the
   * volume.
   */
  readonly volumes: readonly { readonly volume: PersistentVolume; readonly isNear: NodeMatcher }[];
  /** Checks whether a new volume can be provisioned for the node. */
  spaceOn(node: Node): Space | Rejection;
}

type Caches = Pick<PluginContext, 'cache'>;

/**
 * Creates a function that chooses the volumes for a pod's PVCs on a given node, or rejects the node. The function is
 * valid only until the informer caches change.
 */
export function volumeChooser({ state, pending }: NodeVolumesInput, caches: Caches): VolumeChooser {
  const bound = state.bound.flatMap(({ spec }) => caches.cache(persistentVolumes).get(spec.volumeName ?? '') ?? []);
  if (bound.length < state.bound.length) return () => volumeGone;
  const reached = bound.map(reachOf);
  // Handle the smallest PVCs first, so that each gets the smallest volume that satisfies it. The Set removes
  // duplicates, because a pod may reference the same PVC twice.
  const waiting = [...new Set(state.waiting)]
    .sort((a, b) => requestedBytes(a) - requestedBytes(b))
    .map((claim) => offersFor(claim, pending, caches));
  return (node) => (reached.every((isNear) => isNear(node)) ? choicesOn(node, waiting) : elsewhere);
}

function choicesOn(node: Node, waiting: readonly Offers[]): readonly VolumeChoice[] | Rejection {
  const choices: VolumeChoice[] = [];
  for (const { claim, volumes, spaceOn } of waiting) {
    const found = volumes.find(
      ({ volume, isNear }) => isNear(node) && !chosenVolumes(choices).includes(volume.metadata.name),
    );
    if (found) {
      choices.push({ type: 'bind', claim, volume: found.volume });
      continue;
    }
    const space = spaceOn(node);
    if ('reasons' in space) return space;
    choices.push({ type: 'provision', claim, node: node.metadata.name, capacity: space.capacity });
  }
  return choices;
}

const chosenVolumes = (choices: readonly VolumeChoice[]): readonly string[] =>
  choices.flatMap((one) => (one.type === 'bind' ? [one.volume.metadata.name] : []));

function offersFor(claim: PersistentVolumeClaim, pending: readonly VolumeChoice[], caches: Caches): Offers {
  const all = caches.cache(persistentVolumes).list();
  const offer = (volume: PersistentVolume) => ({ volume, isNear: reachOf(volume) });
  const claimed = all.filter(({ spec }) => spec.claimRef !== undefined);
  const earlier = earlierChoice(claim, claimed, pending);
  if (earlier?.type === 'bind') return { claim, volumes: [offer(earlier.volume)], spaceOn: () => noVolume };
  const spaceOn = provisioningOf(claim, caches);
  if (earlier) {
    return {
      claim,
      volumes: [],
      spaceOn: (node) => (node.metadata.name === earlier.node ? spaceOn(node) : noVolume),
    };
  }
  const taken = new Set(chosenVolumes(pending));
  const volumes = all
    .filter(({ metadata, spec }) => spec.claimRef === undefined && !taken.has(metadata.name))
    .filter((volume) => matchingVolume(claim, [volume]))
    .sort((a, b) => bytesIn(a.spec.capacity) - bytesIn(b.spec.capacity))
    .map(offer);
  return { claim, volumes, spaceOn };
}

function provisioningOf(claim: PersistentVolumeClaim, caches: Caches): Offers['spaceOn'] {
  const storageClass = caches.cache(storageClasses).get(storageClassNameOf(claim));
  if (!storageClass) return () => noVolume;
  const spaceOn = spaceFor(claim, storageClass, caches);
  return (node) => (canProvision(storageClass, node) ? spaceOn(node) : noVolume);
}

/**
 * Returns the volume choice that was already made for a PVC, either for another pod or manually. All pods that use the
 * PVC must use that same choice.
 */
function earlierChoice(
  claim: PersistentVolumeClaim,
  claimed: readonly PersistentVolume[],
  pending: readonly VolumeChoice[],
): VolumeChoice | undefined {
  const node = claim.metadata.annotations?.[selectedNodeAnnotation];
  if (node !== undefined) return { type: 'provision', claim, node };
  const volume = matchingVolume(claim, claimed);
  if (volume) return { type: 'bind', claim, volume };
  return pending.find((one) => one.claim.metadata.uid === claim.metadata.uid && keyOf(one.claim) === keyOf(claim));
}

export const bytesIn = (resources: ResourceList | undefined): number => quantityUnits(resources?.['storage'] ?? '0');
export const requestedBytes = ({ spec }: PersistentVolumeClaim): number => bytesIn(spec.resources?.requests);

export const hasProvisioner = ({ provisioner }: StorageClass): boolean =>
  provisioner !== '' && provisioner !== 'kubernetes.io/no-provisioner';

function canProvision(storageClass: StorageClass, { metadata }: Node): boolean {
  const { allowedTopologies = [] } = storageClass;
  if (!hasProvisioner(storageClass)) return false;
  if (allowedTopologies.length === 0) return true;
  return allowedTopologies.some(({ matchLabelExpressions = [] }) =>
    matchLabelExpressions.every(({ key, values }) => values.includes(metadata.labels?.[key] ?? '')),
  );
}

/**
 * Returns a function that finds enough storage capacity for the PVC on a node. If the CSI driver does not publish
 * its capacity, every node passes.
 */
function spaceFor(
  claim: PersistentVolumeClaim,
  { metadata, provisioner }: StorageClass,
  { cache }: Caches,
): Offers['spaceOn'] {
  if (cache(csiDrivers).get(provisioner)?.spec.storageCapacity !== true) return () => ({});
  const wanted = requestedBytes(claim);
  const spaces = cache(csiStorageCapacities)
    .list()
    .filter(({ storageClassName, capacity, maximumVolumeSize }) => {
      const largest = maximumVolumeSize ?? capacity;
      return storageClassName === metadata.name && largest !== undefined && quantityUnits(largest) >= wanted;
    })
    .map(({ nodeTopology, capacity }) => ({
      topology: compileLabelSelector(nodeTopology),
      capacity: capacity === undefined ? undefined : quantityUnits(capacity),
    }));
  return (node) => spaces.find(({ topology }) => matchesLabels(topology, node.metadata.labels)) ?? noSpace;
}
