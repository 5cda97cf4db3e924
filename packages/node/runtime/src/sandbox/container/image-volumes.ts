/**
 * Image volumes. Each has a directory in the container's directory, where its layers are mounted like those of a
 * container image. The mounts are made in the container's mount namespace, so they go away with the container.
 */
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import type { Images } from '@flotilla/oci';
import type { Step } from '../init/init.ts';
import { readKeptImage, keepImage, mountImage } from './image-root.ts';

/**
 * Sets the `host_path` at which each image volume will be mounted.
 * @throws OperatingError `INVALID_CONTAINER`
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
    // The image's setuid programs must be unreachable for host users.
    mkdirSync(directory, { mode: 0o700 });
    const { layers, canOverlay } = await images.layersOf(mount.image.image, directory, { keepsIds });
    keepImage(directory, { layers, canOverlay, volumes: [] });
    mkdirSync(join(directory, 'root'));
    mounts[index] = { ...mount, host_path: join(directory, 'root'), readonly: true };
  }
  return { ...config, mounts };
}

/** The steps that mount an image volume at its `host_path`. None for other volumes. */
export function mountImageVolume({ image, host_path: path, image_sub_path: subPath = '' }: Mount): Step[] {
  if (!image) return [];
  const directory = dirname(path);
  const kept = readKeptImage({ directory });
  assert(kept !== undefined, 'a volume is prepared when its container is made');
  return [mountImage(directory, kept), ['narrow_root', subPath]];
}
