/**
 * Builds the root file system of a container that has an image: an overlay of the image's shared layers and a writable
 * upper directory.
 */
import { chmodSync, existsSync, mkdirSync, realpathSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { readJson, writeJson } from '@flotilla/linux';
import { type PreparedImage, whiteoutsName } from '@flotilla/oci';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';

/** The description of a container's image that is saved in the container's state directory. */
export type KeptImage = Omit<PreparedImage, 'config'>;

const copyLayers = readScript(new URL('./copy-layers.sh', import.meta.url));

export function keepImage(directory: string, { layers, canOverlay, volumes }: KeptImage): void {
  writeJson(imagePath(directory), { layers, canOverlay, volumes });
}

/**
 * Reads the image description from a container's state directory. Returns undefined for a container that has no image
 * and runs the host's programs.
 */
export function readKeptImage({ directory }: Pick<ContainerContext, 'directory'>): KeptImage | undefined {
  return readJson(
    imagePath(directory),
    (value): value is KeptImage => isRecord(value) && Array.isArray(value['layers']),
  );
}

interface MountOptions {
  /** True if the image's layers may be copied when overlayfs is not available. Default: true. */
  readonly mayCopy?: boolean;
  /**
   * The directory of a writable layer that outlives the container. It may already contain the files of an earlier
   * container.
   */
  readonly keptLayer?: string | undefined;
}

/**
 * Prepares the overlay directories in `directory`, which must contain an empty `root`, and returns the step that mounts
 * the image at `root`.
 */
export function mountImage(
  directory: string,
  { layers, canOverlay }: KeptImage,
  { mayCopy = true, keptLayer }: MountOptions = {},
): Step {
  const writable = keptLayer === undefined ? directory : realpathSync(keptLayer);
  if (!existsSync(join(writable, 'work'))) {
    mkdirSync(join(writable, 'upper'), { recursive: true });
    // The upper directory becomes the container's `/`, so it must be world-readable regardless of the kubelet's umask.
    chmodSync(join(writable, 'upper'), 0o755);
    mkdirSync(join(writable, 'work'));
  }
  if (keptLayer !== undefined)
    for (const name of ['upper', 'work']) symlinkSync(join(writable, name), join(directory, name));
  // Each layer gets a symlink with a short name, because the kernel accepts only one page of mount options.
  for (const [index, layer] of layers.entries()) symlinkSync(layer, join(directory, String(index)));
  const names = [...layers.keys()];
  // For an image without layers, the empty `root` directory is used, because an overlay needs at least one lower
  // directory.
  const lower = names.toReversed().join(':') || 'root';
  const overlay = canOverlay ? `userxattr,lowerdir=${lower},upperdir=upper,workdir=work` : '';
  if (!mayCopy) return ['mount_overlay', directory, overlay];
  const copy = ['sh', '-c', copyLayers, 'sh', whiteoutsName, ...names];
  if (keptLayer === undefined) return ['mount_root', directory, overlay, ...copy];
  return ['mount_kept_root', directory, overlay, writable, ...copy];
}

/** Returns the path of the upper (writable) directory of a container's overlay. */
export function overlayUpperDirectory(containerDirectory: string): string {
  return join(containerDirectory, 'sandbox/upper');
}

function imagePath(directory: string): string {
  return join(directory, 'image.json');
}
