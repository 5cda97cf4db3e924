/**
 * Records the metrics of volume setup, with the same names as Kubernetes' volume manager, and reads the usage of
 * `local` PersistentVolumes.
 */
import { statfs } from 'node:fs/promises';
import { type Volume, type VolumeStats, timestamp } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { type Metrics, buildGauge } from '@flotilla/base/metrics';
import type { BoundClaim } from './claims.ts';

export interface ResolvedVolume {
  readonly volume: Volume;
  /** The volume's claim and PersistentVolume. Undefined if the volume does not use a claim. */
  readonly bound: BoundClaim | undefined;
}

export interface VolumeMetrics {
  /**
   * Runs and times the setup of a volume. The volume is counted in the metrics until `forget` is called for its pod.
   * @param setUp sets the volume up and returns its host path
   */
  mount(podUid: string, resolved: ResolvedVolume, setUp: () => Promise<string>): Promise<string>;
  forget(podUid: string): void;
  /** Returns the filesystem usage of each mounted `local` volume. */
  localStats(): Promise<readonly VolumeStats[]>;
}

interface TrackedVolume {
  readonly plugin: string;
  readonly pvcRef: VolumeStats['pvcRef'];
  /** The volume's host path. Undefined until the volume is set up. */
  path?: string;
}

const localPlugin = 'kubernetes.io/local-volume';
const plugins: Readonly<Record<string, string>> = {
  configMap: 'kubernetes.io/configmap',
  csi: 'kubernetes.io/csi',
  downwardAPI: 'kubernetes.io/downward-api',
  emptyDir: 'kubernetes.io/empty-dir',
  hostPath: 'kubernetes.io/host-path',
  local: localPlugin,
  nfs: 'kubernetes.io/nfs',
  projected: 'kubernetes.io/projected',
  secret: 'kubernetes.io/secret',
};

export function createVolumeMetrics(metrics: Metrics, clock: Clock): VolumeMetrics {
  const durations = metrics.histogram({
    name: 'storage_operation_duration_seconds',
    help: 'Duration of a storage operation in seconds',
    labels: ['volume_plugin', 'operation_name', 'status', 'migrated'],
    buckets: [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600],
  });
  /** The tracked volumes, keyed by pod UID and then by volume name. */
  const pods = new Map<string, Map<string, TrackedVolume>>();
  const all = () => [...pods.values()].flatMap((volumes) => [...volumes]);
  metrics.collect(() => [totals(all().map(([, tracked]) => tracked))]);
  return {
    async mount(podUid, resolved, setUp) {
      const tracked = trackedOf(resolved);
      pods.set(podUid, (pods.get(podUid) ?? new Map<string, TrackedVolume>()).set(resolved.volume.name, tracked));
      const startedMs = clock.monotonicMs();
      try {
        return (tracked.path = await setUp());
      } finally {
        const status = tracked.path === undefined ? 'fail-unknown' : 'success';
        durations
          .with(tracked.plugin, 'volume_mount', status, 'false')
          .observe((clock.monotonicMs() - startedMs) / 1000);
      }
    },
    forget: (podUid) => void pods.delete(podUid),
    async localStats() {
      const time = timestamp(clock.wallMs());
      const reads = all().flatMap(([name, { plugin, pvcRef, path }]) =>
        plugin === localPlugin && pvcRef && path !== undefined
          ? usageOf(path).then((usage) => ({ ...usage, name, pvcRef, time }))
          : [],
      );
      // Skip the volumes that cannot be measured, for example because their directory has been removed.
      return (await Promise.allSettled(reads)).flatMap((read) => (read.status === 'fulfilled' ? read.value : []));
    },
  };
}

function trackedOf({ volume, bound }: ResolvedVolume): TrackedVolume {
  const [plugin = 'unknown'] = Object.keys(bound?.persistentVolume.spec ?? volume).flatMap((key) => plugins[key] ?? []);
  const { name, namespace = '' } = bound?.claim.metadata ?? {};
  return { plugin, pvcRef: name === undefined ? undefined : { name, namespace } };
}

function totals(volumes: readonly TrackedVolume[]) {
  const samples = [...new Set(volumes.map(({ plugin }) => plugin))].flatMap((name) => {
    const desired = volumes.filter(({ plugin }) => plugin === name);
    const actual = desired.filter(({ path }) => path !== undefined);
    return [
      { labels: { plugin_name: name, state: 'desired_state_of_world' }, value: desired.length },
      { labels: { plugin_name: name, state: 'actual_state_of_world' }, value: actual.length },
    ];
  });
  return buildGauge(
    'volume_manager_total_volumes',
    'Volumes whose setup has begun, and those that are set up',
    samples,
  );
}

/** Reads the usage of the filesystem at a path. It is asynchronous, so that a hung disk does not block the kubelet. */
async function usageOf(path: string) {
  const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
  return {
    capacityBytes: blocks * bsize,
    availableBytes: bavail * bsize,
    usedBytes: (blocks - bfree) * bsize,
    inodes: files,
    inodesFree: ffree,
    inodesUsed: files - ffree,
  };
}
