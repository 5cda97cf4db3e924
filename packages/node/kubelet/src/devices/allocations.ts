/**
 * Tracks which devices are allocated to which containers, and stores that in a checkpoint file that survives kubelet
 * restarts.
 */
import type { Pod } from '@flotilla/api';
import { isRecord, writeFileAtomically } from '@flotilla/base';
import { readJson } from '@flotilla/linux';
import { isSidecar } from '../pod/pod-spec.ts';
import type { ContainerEdits } from './container-edits.ts';

/** The devices of one resource that are allocated to one container, until its pod has terminated. */
export interface Allocation {
  readonly podUid: string;
  readonly container: string;
  readonly resource: string;
  readonly ids: readonly string[];
  /** The plugin's response to `Allocate`. It is reused when the container restarts. */
  readonly edits: ContainerEdits;
  readonly needsPreStart: boolean;
  /** The ID of the boot during which the plugin last allocated these devices or reported them as healthy. */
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

/**
 * Writes the checkpoint atomically and with fsync. If a power loss left the file empty, containers would start without
 * their devices.
 */
export function writeCheckpoint(file: string, checkpoint: Checkpoint): void {
  writeFileAtomically(file, JSON.stringify(checkpoint), { flush: true });
}

interface Candidates {
  /**
   * The devices that are allocated only to the pod's init containers, which exit before the next container starts. They
   * are used first.
   */
  readonly reusable: readonly string[];
  readonly free: readonly string[];
}

/**
 * Returns the healthy devices that can be allocated to the pod's next container.
 * @param allocations all existing allocations of the resource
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
