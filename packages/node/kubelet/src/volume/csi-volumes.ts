/** Declares the interface through which the rest of the kubelet uses CSI volumes. The code in `csi/` implements it. */
import type { Pod, Volume, VolumeStats } from '@flotilla/api';
import type { BoundClaim } from './claims.ts';

/** The name of the subdirectory of a pod's `volumes` directory that contains its CSI mounts. */
export const csiMountsName = 'kubernetes.io~csi';

/** A volume of a pod that a CSI driver provides. */
export interface CsiVolume {
  readonly volume: Volume;
  /** The volume's claim and PersistentVolume. Undefined for an inline volume. */
  readonly bound: BoundClaim | undefined;
}

export interface CsiVolumes {
  /**
   * Waits until the volume is attached, stages and publishes it, and applies `fsGroup`. Idempotent.
   * @returns the volume's path on the host
   */
  setUp(pod: Pod, volume: CsiVolume, signal: AbortSignal): Promise<string>;
  /**
   * Starts a background task that expands the pod's volumes, republishes them if their driver requires it, and reads
   * their statistics.
   */
  refresh(pod: Pod): void;
  /**
   * Unpublishes the pod's volumes, and unstages those that no other pod uses. Rejects if any volume could not be
   * unmounted.
   */
  tearDown(uid: string): Promise<void>;
  /**
   * Tears down the volumes of pods that were deleted while the kubelet was not running.
   * @returns the UIDs of the pods that still have volumes
   */
  tearDownOrphans(isOrphan: (uid: string) => boolean): Promise<ReadonlySet<string>>;
  /** Returns the usage of the pod's volumes as of their last refresh. */
  statsOf(uid: string): readonly VolumeStats[];
  /**
   * Unmounts all volumes directly, without calling their drivers. It is used at shutdown, when the drivers' pods have
   * already been stopped.
   */
  unmountAll(): Promise<void>;
}

export interface NodeCsi extends CsiVolumes {
  /**
   * If the pod runs a CSI driver, creates the directories that it mounts, and starts watching for the driver's socket.
   */
  expectDriver(pod: Pod): void;
}
