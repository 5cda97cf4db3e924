/**
 * Image volumes. Each has a directory in the container's directory, where its layers are mounted like those of a
 * container image. The mounts are made in the container's mount namespace, so they go away with the container.
 */
import { chmodSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import type { Images } from '@flotilla/oci';
import { imageOf, keepImage, mountImage } from './image-root.ts';

/**
 * Sets the `host_path` at which each image volume will be mounted.
 * @throws OperatingError `INVALID_CONTAINER`
 */
export async function prepareImageVolumes(
  config: ContainerConfig,
  container: string,
  images: Images,
): Promise<ContainerConfig> {
  const mounts = [...config.mounts];
  for (const [index, mount] of mounts.entries()) {
    if (!mount.image) continue;
    const directory = join(container, `volume-${index}`);
    // The image's setuid programs must be unreachable for host users.
    mkdirSync(directory, { mode: 0o700 });
    const { layers, canOverlay } = await images.layersOf(mount.image.image, directory);
    keepImage(directory, { layers, canOverlay, volumes: [], starter: '' });
    for (const name of ['root/image', 'upper', 'work', 'files']) mkdirSync(join(directory, name), { recursive: true });
    chmodSync(join(directory, 'upper'), 0o755);
    for (const [number, layer] of layers.entries()) symlinkSync(layer, join(directory, String(number)));
    mounts[index] = { ...mount, host_path: join(directory, 'files'), readonly: true };
  }
  return { ...config, mounts };
}

/** A script fragment that mounts the image volumes at their `host_path`, and the arguments that it shifts. */
export function mountImageVolumes(mounts: readonly Mount[]): {
  readonly script: string;
  readonly args: readonly string[];
} {
  const ofImages = mounts.filter(({ image }) => image !== undefined);
  return {
    script: ofImages.map(scriptFor).join(''),
    args: ofImages.flatMap(({ host_path: path, image_sub_path: subPath = '' }) => [dirname(path), subPath]),
  };
}

/** A symlink in the image must not lead a subPath to host files. */
function scriptFor({ host_path: path }: Mount): string {
  const image = imageOf({ directory: dirname(path) });
  assert(image !== undefined, 'a volume is prepared when its container is made');
  return `(
root=$1/root
${mountImage(image)}whole=$(realpath root/image)
if ! cd -P "$whole/$2" 2>/dev/null; then echo "the image of a volume has no directory $2" >&2; exit 1; fi
case $PWD/ in "$whole"/*) ;; *) echo "the path $2 escapes the volume through a symlink" >&2; exit 1 ;; esac
mount --bind "$PWD" "$whole/../../files"
)
shift 2
`;
}
