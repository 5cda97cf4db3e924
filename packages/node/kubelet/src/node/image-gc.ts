/**
 * Garbage collects images that no container uses. When the disk is too full, the least recently used images are removed
 * first. An image that has been unused for longer than the maximum age is always removed. Image use is tracked only
 * since the kubelet started.
 *
 * An image that was built or loaded locally is the user's data. It is never removed while it has a tag, either on this
 * node or in the cluster's list of shared images.
 */
import {
  type Clock,
  type Logger,
  type TaskGroup,
  OperatingError,
  durationMs,
  errorMessageOf,
  repeat,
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
  /** The minimum age of an image before it may be removed to free disk space. */
  readonly imageMinimumGCAgeMs: number;
  /** An image that has been unused for this long is removed regardless of disk usage. 0 disables this rule. */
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

/**
 * Parses the flags for image garbage collection.
 * @throws OperatingError `INVALID_OPTIONS` if the flags contradict each other
 */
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
  /** The size of the image in bytes. */
  readonly size: number;
  /** When the image was first seen and last used, in milliseconds of the monotonic clock. */
  readonly firstSeenMs: number;
  readonly lastUsedMs: number;
}

/** The capacity and free space of the image filesystem, in bytes. */
export interface Disk {
  readonly capacity: number;
  readonly available: number;
}

export interface Removal {
  readonly ids: readonly string[];
  /** The number of bytes by which the removal falls short of the target for free space. */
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
  /**
   * Returns the IDs of the images that are currently shared in the cluster. Undefined if the cluster does not use
   * shared images.
   */
  readonly sharedImageIds: (() => Promise<readonly string[]>) | undefined;
  /** Returns the IDs of images that are in use although no container has them. */
  readonly keptImageIds: () => readonly string[];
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
  const round = async (): Promise<void> => {
    try {
      known = await collectOnce(options, known);
    } catch (error) {
      logger.warn('image garbage collection failed', { reason: errorMessageOf(error) });
      record({ type: 'Warning', reason: 'ImageGCFailed', message: errorMessageOf(error) });
    }
  };
  await repeat(round, { clock, signal, periodMs });
}

async function removeAllUnused(options: ImageGcOptions): Promise<void> {
  const limits = {
    imageGCHighThresholdPercent: 0,
    imageGCLowThresholdPercent: 0,
    imageMinimumGCAgeMs: 0,
    imageMaximumGCAgeMs: 0,
  };
  // Suppress Events, because the target of 0 % disk usage can never be reached and would always cause a
  // FreeDiskSpaceFailed warning.
  await collectOnce({ ...options, limits, record: () => undefined }, []);
}

async function collectOnce(options: ImageGcOptions, known: readonly KnownImage[]): Promise<readonly KnownImage[]> {
  const { runtime, images: service, limits, clock, logger, record } = options;
  const { containers } = await runtime.listContainers({});
  const { images } = await service.listImages({});
  const nowMs = clock.monotonicMs();
  const used = new Set([...containers.map(({ image }) => image.image), ...options.keptImageIds()]);
  // Keep images that are pinned, local or in use. The runtime also marks an image as pinned if another node on the same
  // machine uses it.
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
  // Read the list of shared images only if there is something to remove. If the read fails, the error ends this pass
  // and nothing is removed.
  const shared = planRemoval(unused, disk, limits, nowMs).ids.length > 0 ? await options.sharedImageIds?.() : undefined;
  const removable = unused.filter(({ id }) => shared?.includes(id) !== true);
  const { ids, missing } = planRemoval(removable, disk, limits, nowMs);
  for (const id of ids) {
    // Check the image again, because removing images takes a while and the user may have tagged or loaded this one in
    // the meantime.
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
