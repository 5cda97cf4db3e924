/**
 * The files of a container that has an image: the image's layers, which all its containers share, with a directory of
 * its own over them.
 *
 * The image's own programs may be missing or untrusted. So the machine's programs prepare the container, from the outer
 * root (`container-root.ts`). A program that breaks out of the image finds only these, read-only.
 */
import { appendFileSync, chmodSync, copyFileSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { readJson, writeJson } from '@flotilla/linux';
import { type PreparedImage, whiteoutsName } from '@flotilla/oci';
import type { ContainerPlace } from '../../process/isolation.ts';
import { formatMount, prepareOuterRoot, readOnlyBind, type ContainerRoot, type RootPlace } from './container-root.ts';
import { starterPath } from './starter.ts';

/** The facts about a container's image that the container's directory keeps. */
export interface KeptImage extends Omit<PreparedImage, 'config'> {
  /** The directory of the programs that start the container's own program. */
  readonly starter: string;
}

/** Files that each container has for itself, wherever its programs come from. */
const ownSettings = ['hostname', 'resolv.conf'];

export function keepImage(directory: string, { layers, canOverlay, volumes, starter }: KeptImage): void {
  writeJson(imagePath(directory), { layers, canOverlay, volumes, starter });
}

/** Undefined for a container that runs the machine's programs. */
export function imageOf({ directory }: Pick<ContainerPlace, 'directory'>): KeptImage | undefined {
  return readJson(
    imagePath(directory),
    (value): value is KeptImage => isRecord(value) && Array.isArray(value['layers']),
  );
}

/** Makes the directories of a container that was never started. */
export function prepareImageRoot(place: RootPlace, { layers, starter }: KeptImage): ContainerRoot {
  const root = prepareOuterRoot(place);
  const target = join(root.path, starterPath);
  mkdirSync(target);
  appendFileSync(root.mountTable, formatMount({ source: starter, target, options: readOnlyBind(starter) }));
  const directory = join(root.path, '..');
  mkdirSync(join(directory, 'work'));
  // Use short names: the kernel accepts only one page of mount options.
  for (const [index, layer] of layers.entries()) symlinkSync(layer, join(directory, String(index)));
  for (const name of ['', 'dev', 'etc', 'proc']) {
    mkdirSync(join(directory, 'upper', name));
    // Everybody may read the directory, whatever the kubelet's umask is.
    chmodSync(join(directory, 'upper', name), 0o755);
  }
  for (const name of ownSettings.filter((one) => existsSync(join(root.path, 'etc', one)))) {
    copyFileSync(join(root.path, 'etc', name), join(directory, 'upper/etc', name));
    chmodSync(join(directory, 'upper/etc', name), 0o644);
  }
  return root;
}

/**
 * Shell text that makes `$root/image`, before that root is entered. Where the kernel has no overlays for us, or the disk can't carry them,
 * the layers are copied, each over those below. What a layer hides or replaces is removed first, as far as it is found in the copy without
 * following a link, which could lead out of it.
 */
export function mountImage(image: KeptImage): string {
  const layers = [...image.layers.keys()];
  // An image may have no layers, but an overlay needs at least one.
  const lower = [...layers].reverse().join(':') || 'root/image';
  const options = `nodev,userxattr,lowerdir=${lower},upperdir=upper,workdir=work`;
  return `cd "$root/.."
export LIBMOUNT_FORCE_MOUNT2=always
if ! { ${image.canOverlay} && mount -t overlay -o ${options} overlay root/image 2>/dev/null; }; then
  mkdir copy
  for layer in ${[...layers, 'upper'].join(' ')}; do
    (cd "$layer/" && find . ! -type d -print0 && cat ../${whiteoutsName} 2>/dev/null || :) | sort -zu > replaced
    (cd copy && find . -print0) | sort -z > present
    comm -z -12 replaced present | (cd copy && xargs -0 -r rm -rf --)
    tar --create --file=- --xattrs --directory="$layer/" . |
      tar --extract --file=- --xattrs --xattrs-include='*' --preserve-permissions --directory=copy
  done
  find copy -type c -exec sh -c 'for file; do [ "$(stat -c %t,%T "$file")" != 0,0 ] || rm "$file"; done' sh {} +
  mount -o bind,nodev copy root/image
fi
`;
}

/**
 * Shell text for after that: what the image shares with the rest, and the function \`inside\`, which sets $target to where a path of the
 * container is. Links of the image lead to nothing but the image.
 */
export const completeImage = `mount --rbind /proc /image/proc
mount --rbind /dev /image/dev
inside() {
  target=/image rest=$1 links=0
  while [ -n "$rest" ]; do
    part=\${rest%%/*}
    case $rest in */*) rest=\${rest#*/} ;; *) rest= ;; esac
    case $part in
    '' | .) ;;
    ..) [ "$target" = /image ] || target=\${target%/*} ;;
    *)
      if [ -L "$target/$part" ]; then
        links=$((links + 1))
        [ "$links" -le 40 ] || { echo "too many links on the way to $1" >&2; exit 1; }
        link=$(readlink "$target/$part")
        case $link in /*) target=/image ;; esac
        rest=$link/$rest
      else
        target=$target/$part
      fi
      ;;
    esac
  done
}
`;

function imagePath(directory: string): string {
  return join(directory, 'image.json');
}
