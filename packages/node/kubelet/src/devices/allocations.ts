/** The devices that containers hold, and the checkpoint from which the next kubelet knows them. */
import type { Pod } from '@flotilla/api';
import { isRecord, writeFileAtomically } from '@flotilla/base';
import { readJson } from '@flotilla/linux';
import { isSidecar } from '../pod/pod-spec.ts';
import type { ContainerEdits } from './container-edits.ts';

/** The devices of one resource that one container holds until its pod has terminated. */
export interface Allocation {
  readonly podUid: string;
  readonly container: string;
  readonly resource: string;
  readonly ids: readonly string[];
  /** The plugin's answer to `Allocate`, which also applies to the container's restarts. */
  readonly edits: ContainerEdits;
  readonly needsPreStart: boolean;
  /** The boot in which the plugin last vouched for the devices. */
  readonly bootId: string;
}

export interface Checkpoint {
  /** The resources that plugins have ever registered on this node. */
  readonly resources: readonly string[];
  readonly allocations: readonly Allocation[];
}

export function readCheckpoint(file: string): Checkpoint {
  const isCheckpoint = (value: unknown): value is Checkpoint =>
    isRecord(value) && Array.isArray(value['resources']) && Array.isArray(value['allocations']);
  return readJson(file, isCheckpoint) ?? { resources: [], allocations: [] };
}

/** The file is synced: if a power loss emptied it, containers would start without their devices. */
export function writeCheckpoint(file: string, checkpoint: Checkpoint): void {
  writeFileAtomically(file, JSON.stringify(checkpoint), { flush: true });
}

interface Candidates {
  /** Held by init containers of the pod that have ended. The container gets these first. */
  readonly reusable: readonly string[];
  readonly free: readonly string[];
}

/**
 * The devices that the pod's next container may get.
 * @param allocations all allocations of the resource
 */
export function findCandidates(pod: Pod, healthy: readonly string[], allocations: readonly Allocation[]): Candidates {
  const initNames = (pod.spec.initContainers ?? []).filter((one) => !isSidecar(one)).map(({ name }) => name);
  const hasEnded = ({ podUid, container }: Allocation): boolean =>
    podUid === pod.metadata.uid && initNames.includes(container);
  const held = new Set(allocations.flatMap(({ ids }) => ids));
  const inUse = new Set(allocations.filter((one) => !hasEnded(one)).flatMap(({ ids }) => ids));
  return {
    reusable: healthy.filter((id) => held.has(id) && !inUse.has(id)),
    free: healthy.filter((id) => !held.has(id)),
  };
}
