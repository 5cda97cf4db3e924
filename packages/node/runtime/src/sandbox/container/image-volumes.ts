/**
 * Implements image volumes. Each volume gets a subdirectory of the container's state directory, where its layers are
 * mounted like those of a container image. The mounts are created in the container's mount namespace, so they disappear
 * when the container exits.
 */
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import type { Images } from '@flotilla/oci';
import type { Step } from '../init/init.ts';
import { readKeptImage, keepImage, mountImage } from './image-root.ts';

/**
 * Prepares the layers of each image volume, and returns the config with `host_path` set to where the volume will be
 * mounted.
 * @throws OperatingError `INVALID_CONTAINER` if a volume's image cannot be prepared
 */
export async function prepareImageVolumes(
  config: ContainerConfig,
  container: string,
  images: Images,
  { keepsIds }: { readonly keepsIds: boolean },
): Promise<ContainerConfig> {
  const mounts = [...config.mounts];
  for (const [index, mount] of mounts.entries()) {
    if (!mount.image) continue;
    const directory = join(container, `volume-${index}`);
    // Mode 0700 keeps host users from reaching the image's setuid programs.
    mkdirSync(directory, { mode: 0o700 });
    const { layers, canOverlay } = await images.layersOf(mount.image.image, directory, { keepsIds });
    keepImage(directory, { layers, canOverlay, volumes: [] });
    mkdirSync(join(directory, 'root'));
    mounts[index] = { ...mount, host_path: join(directory, 'root'), readonly: true };
  }
  return { ...config, mounts };
}

/** Returns the steps that mount an image volume at its `host_path`, or no steps for any other kind of volume. */
export function mountImageVolume({ image, host_path: path, image_sub_path: subPath = '' }: Mount): Step[] {
  if (!image) return [];
  const directory = dirname(path);
  const kept = readKeptImage({ directory });
  assert(kept !== undefined, 'a volume is prepared when its container is made');
  return [mountImage(directory, kept), ['narrow_root', subPath]];
}
