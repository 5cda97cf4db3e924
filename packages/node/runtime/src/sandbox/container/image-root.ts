/** The root file system of a container with an image: the image's shared layers under a writable upper directory. */
import { chmodSync, existsSync, mkdirSync, realpathSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { readJson, writeJson } from '@flotilla/linux';
import { type PreparedImage, whiteoutsName } from '@flotilla/oci';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';

/** The record of the image in the container's directory. */
export type KeptImage = Omit<PreparedImage, 'config'>;

const copyLayers = readScript(new URL('./copy-layers.sh', import.meta.url));

export function keepImage(directory: string, { layers, canOverlay, volumes }: KeptImage): void {
  writeJson(imagePath(directory), { layers, canOverlay, volumes });
}

/** Undefined for a container that runs host programs. */
export function readKeptImage({ directory }: Pick<ContainerContext, 'directory'>): KeptImage | undefined {
  return readJson(
    imagePath(directory),
    (value): value is KeptImage => isRecord(value) && Array.isArray(value['layers']),
  );
}

interface MountOptions {
  /** Whether the layers may be copied where there is no overlayfs. Default: true. */
  readonly mayCopy?: boolean;
  /** The directory of a writable layer that outlives the container. It may hold the files of an earlier one. */
  readonly keptLayer?: string | undefined;
}

/** Prepares a directory that has an empty `root`, and returns the step that mounts the image there. */
export function mountImage(
  directory: string,
  { layers, canOverlay }: KeptImage,
  { mayCopy = true, keptLayer }: MountOptions = {},
): Step {
  const writable = keptLayer === undefined ? directory : realpathSync(keptLayer);
  if (!existsSync(join(writable, 'work'))) {
    mkdirSync(join(writable, 'upper'), { recursive: true });
    // World-readable, whatever the kubelet's umask is.
    chmodSync(join(writable, 'upper'), 0o755);
    mkdirSync(join(writable, 'work'));
  }
  if (keptLayer !== undefined)
    for (const name of ['upper', 'work']) symlinkSync(join(writable, name), join(directory, name));
  // Use short names: the kernel accepts only one page of mount options.
  for (const [index, layer] of layers.entries()) symlinkSync(layer, join(directory, String(index)));
  const names = [...layers.keys()];
  // An image may have no layers, but an overlay needs at least one.
  const lower = names.toReversed().join(':') || 'root';
  const overlay = canOverlay ? `userxattr,lowerdir=${lower},upperdir=upper,workdir=work` : '';
  if (!mayCopy) return ['mount_overlay', directory, overlay];
  const copy = ['sh', '-c', copyLayers, 'sh', whiteoutsName, ...names];
  if (keptLayer === undefined) return ['mount_root', directory, overlay, ...copy];
  return ['mount_kept_root', directory, overlay, writable, ...copy];
}

/** The upper directory of a container's overlay. */
export function overlayUpperDirectory(containerDirectory: string): string {
  return join(containerDirectory, 'sandbox/upper');
}

function imagePath(directory: string): string {
  return join(directory, 'image.json');
}
