/** CSI volumes as the rest of the kubelet sees them. `csi/` implements this. */
import type { Pod, Volume, VolumeStats } from '@flotilla/api';
import type { BoundClaim } from './claims.ts';

/** The entry of a pod's `volumes` directory that holds its CSI mounts. */
export const csiMountsName = 'kubernetes.io~csi';

/** A volume of a pod that a CSI driver provides. */
export interface CsiVolume {
  readonly volume: Volume;
  /** Undefined for an inline volume. */
  readonly bound: BoundClaim | undefined;
}

export interface CsiVolumes {
  /**
   * Waits for the attachment, stages and publishes the volume, and applies `fsGroup`. Idempotent.
   * @returns its host path
   */
  setUp(pod: Pod, volume: CsiVolume, signal: AbortSignal): Promise<string>;
  /** In the background: expands the pod's volumes, publishes them again if their driver asks for it, and measures them. */
  refresh(pod: Pod): void;
  /** Unpublishes the pod's volumes, and unstages those that no other pod uses. Rejects while any is still mounted. */
  tearDown(uid: string): Promise<void>;
  /** Tears down the volumes of pods that were deleted while no kubelet ran. @returns the pods that still have volumes */
  tearDownOrphans(isOrphan: (uid: string) => boolean): Promise<ReadonlySet<string>>;
  /** The usage of the pod's volumes at their last refresh. */
  statsOf(uid: string): readonly VolumeStats[];
  /** Unmounts all volumes without their drivers, which were stopped with the other pods. */
  unmountAll(): Promise<void>;
}

export interface NodeCsi extends CsiVolumes {
  /** If the pod is a driver's, creates the directories that it mounts and begins to look for its socket. */
  expectDriver(pod: Pod): void;
}
