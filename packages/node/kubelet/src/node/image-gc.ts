/**
 * Removes images that no container uses. When the disk is too full, the least recently used go first. An image that was
 * unused for longer than the maximum age is always removed. Uses are known only since the kubelet's start.
 *
 * An image that was built or loaded is the user's data, and is never removed while it has a tag: on this node, or in the
 * cluster's list of shared images.
 */
import {
  OperatingError,
  durationMs,
  errorMessageOf,
  sleep,
  type Clock,
  type Logger,
  type TaskGroup,
} from '@flotilla/base';
import type { EventDraft } from '@flotilla/api-client';
import type { ImageService, RuntimeService } from '@flotilla/cri';
import { diskUsage } from '../stats/machine-usage.ts';

/** The image garbage collection policy, with the field names of `KubeletConfiguration`. */
export interface ImageGcLimits {
  /** Disk usage in percent at which garbage collection starts. 100 disables it. */
  readonly imageGCHighThresholdPercent: number;
  /** Disk usage in percent that garbage collection tries to reach. */
  readonly imageGCLowThresholdPercent: number;
  /** Younger images are never collected. */
  readonly imageMinimumGCAgeMs: number;
  /** An image that was unused for this long is removed. 0: never. */
  readonly imageMaximumGCAgeMs: number;
}

export const defaultImageGcLimits: ImageGcLimits = {
  imageGCHighThresholdPercent: 85,
  imageGCLowThresholdPercent: 80,
  imageMinimumGCAgeMs: 120_000,
  imageMaximumGCAgeMs: 0,
};

interface ImageGcFlags {
  readonly 'image-gc-high-threshold': number;
  readonly 'image-gc-low-threshold': number;
  readonly 'minimum-image-ttl-duration': string;
  readonly 'maximum-image-ttl-duration': string;
}

/** Parses the flags. @throws OperatingError `INVALID_OPTIONS` */
export function imageGcLimits(flags: ImageGcFlags): ImageGcLimits {
  const [high, low] = [flags['image-gc-high-threshold'], flags['image-gc-low-threshold']];
  const minimumMs = durationMs(flags['minimum-image-ttl-duration']) ?? 0;
  const maximumMs = durationMs(flags['maximum-image-ttl-duration']) ?? 0;
  const problems = [
    ...(low >= high ? [`--image-gc-low-threshold: ${low} is not less than the high threshold, ${high}`] : []),
    ...(maximumMs !== 0 && maximumMs <= minimumMs
      ? ['--maximum-image-ttl-duration must be greater than the minimum']
      : []),
  ];
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return {
    imageGCHighThresholdPercent: high,
    imageGCLowThresholdPercent: low,
    imageMinimumGCAgeMs: minimumMs,
    imageMaximumGCAgeMs: maximumMs,
  };
}

export interface KnownImage {
  readonly id: string;
  /** Bytes. */
  readonly size: number;
  /** Milliseconds of a monotonic clock. */
  readonly firstSeenMs: number;
  readonly lastUsedMs: number;
}

/** Bytes. */
export interface Disk {
  readonly capacity: number;
  readonly available: number;
}

export interface Removal {
  readonly ids: readonly string[];
  /** Bytes that should be free and won't be. */
  readonly missing: number;
}

/** Chooses which of the unused images to remove, least recently used first. */
export function planRemoval(unused: readonly KnownImage[], disk: Disk, limits: ImageGcLimits, nowMs: number): Removal {
  const { imageGCHighThresholdPercent: high, imageGCLowThresholdPercent: low } = limits;
  const { imageMinimumGCAgeMs: minimumMs, imageMaximumGCAgeMs: maximumMs } = limits;
  const usedPercent = 100 - Math.floor((disk.available * 100) / disk.capacity);
  const isFull = high < 100 && usedPercent >= high;
  let missing = isFull ? Math.floor((disk.capacity * (100 - low)) / 100) - disk.available : 0;
  const ids: string[] = [];
  const byUse = [...unused].sort((a, b) => a.lastUsedMs - b.lastUsedMs || a.firstSeenMs - b.firstSeenMs);
  for (const { id, size, firstSeenMs, lastUsedMs } of byUse) {
    const isOld = maximumMs > 0 && nowMs - lastUsedMs > maximumMs;
    const isInTheWay = missing > 0 && nowMs - firstSeenMs >= minimumMs;
    if (!isOld && !isInTheWay) continue;
    ids.push(id);
    missing -= size;
  }
  return { ids, missing: Math.max(0, missing) };
}

export interface ImageGcOptions {
  readonly runtime: RuntimeService;
  readonly images: ImageService;
  readonly limits: ImageGcLimits;
  /** Returns the ids of the images that the cluster shares now. Undefined if it shares none. */
  readonly sharedImageIds: (() => Promise<readonly string[]>) | undefined;
  /** Records an event about the node. */
  record(event: EventDraft): void;
  readonly clock: Clock;
  readonly logger: Logger;
}

const periodMs = 300_000;

export interface ImageGc {
  start(group: TaskGroup): void;
  /** Removes every image that may be collected, regardless of its age, to relieve disk pressure. */
  removeAllUnused(): Promise<void>;
}

export function createImageGc(options: ImageGcOptions): ImageGc {
  return {
    start: (group) => group.run('image garbage collection', (signal) => collectImages(options, signal)),
    removeAllUnused: () => removeAllUnused(options),
  };
}

async function collectImages(options: ImageGcOptions, signal: AbortSignal): Promise<void> {
  const { clock, logger, record } = options;
  let known: readonly KnownImage[] = [];
  while (!signal.aborted) {
    try {
      known = await collectOnce(options, known);
    } catch (error) {
      logger.warn('image garbage collection failed', { reason: errorMessageOf(error) });
      record({ type: 'Warning', reason: 'ImageGCFailed', message: errorMessageOf(error) });
    }
    await sleep(clock, periodMs, signal);
  }
}

async function removeAllUnused(options: ImageGcOptions): Promise<void> {
  const limits = {
    imageGCHighThresholdPercent: 0,
    imageGCLowThresholdPercent: 0,
    imageMinimumGCAgeMs: 0,
    imageMaximumGCAgeMs: 0,
  };
  // The target of an empty disk cannot be reached, so no event reports that it was missed.
  await collectOnce({ ...options, limits, record: () => undefined }, []);
}

async function collectOnce(options: ImageGcOptions, known: readonly KnownImage[]): Promise<readonly KnownImage[]> {
  const { runtime, images: service, limits, clock, logger, record } = options;
  const { containers } = await runtime.listContainers({});
  const { images } = await service.listImages({});
  const nowMs = clock.monotonicMs();
  const used = new Set(containers.map(({ image }) => image.image));
  // An image is also pinned when another node of the machine uses it.
  const isKept = new Map(images.map(({ id, pinned, isLocal }) => [id, pinned || isLocal === true || used.has(id)]));
  const current = images.map(({ id, size }): KnownImage => {
    const before = known.find((one) => one.id === id);
    const lastUsedMs = isKept.get(id) === true ? nowMs : (before?.lastUsedMs ?? nowMs);
    return { id, size, firstSeenMs: before?.firstSeenMs ?? nowMs, lastUsedMs };
  });
  const unused = current.filter(({ id }) => isKept.get(id) !== true);
  const [filesystem] = (await service.imageFsInfo()).image_filesystems;
  if (!filesystem) return current;
  const disk = diskUsage(filesystem.fs_id.mountpoint);
  // The list is read only if there is something to remove. If it can't be read, nothing is removed.
  const shared = planRemoval(unused, disk, limits, nowMs).ids.length > 0 ? await options.sharedImageIds?.() : undefined;
  const removable = unused.filter(({ id }) => shared?.includes(id) !== true);
  const { ids, missing } = planRemoval(removable, disk, limits, nowMs);
  for (const id of ids) {
    // Removing images takes a while, and the user may have tagged or loaded this one meanwhile.
    if ((await service.listImages({})).images.some((one) => one.id === id && one.isLocal === true)) continue;
    logger.info('removing an unused image', { image: id });
    await service.removeImage({ image: { image: id } });
  }
  if (missing > 0) {
    const message = `Failed to garbage collect required amount of images: ${missing} more bytes need to be freed on the image filesystem. Images that were built or loaded are kept; \`flotilla image rm\` removes them`;
    record({ type: 'Warning', reason: 'FreeDiskSpaceFailed', message });
  }
  return current.filter(({ id }) => !ids.includes(id));
}
