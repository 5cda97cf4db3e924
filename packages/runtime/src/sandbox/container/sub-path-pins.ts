/**
 * Another container of the pod can replace a `subPath` with a symlink at any moment, and so redirect the mount to host
 * files (CVE-2017-1002101). The path is therefore first bind-mounted at a *pin*, which no container can change, and
 * verified there. The container gets the pin. This happens in the container's mount namespace before `pivot_root`, so
 * the pins are unmounted with the other host mounts.
 */
import { mkdirSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Mount } from '@flotilla/cri';

export interface SubPathPins {
  /** A script fragment that mounts the pins. */
  readonly script: string;
  /** The arguments that the fragment shifts. */
  readonly args: readonly string[];
  /** Undefined for a mount without `subPath`. */
  pinOf(mount: Mount): string | undefined;
}

/**
 * Arguments: directory, name, pin. The shell enters the directory and checks its physical path. `mount` may follow a
 * symlink of that name but `stat` does not, so the pin is valid only if it is the same inode as the directory entry.
 */
const pinScript = `(
if cd -P "$1" && [ "$PWD" = "$1" ] && mount --no-canonicalize --rbind "./$2" "$3" &&
  found=$(stat -c %d:%i "./$2") && [ "$found" = "$(stat -c %d:%i "$3")" ]; then exit; fi
echo "failed to prepare the subPath $2: it was replaced by a symlink" >&2
exit 1
)
shift 3
`;

/**
 * Creates the mount points of the pins.
 * @param directory must not be visible to any container
 */
export function prepareSubPathPins(mounts: readonly Mount[], directory: string): SubPathPins {
  const subPaths = mounts.filter(({ is_sub_path: isSubPath }) => isSubPath === true);
  const pins = new Map(subPaths.map((mount, index) => [mount, join(realpathSync(directory), `pin-${index}`)]));
  for (const [{ host_path: source }, pin] of pins) {
    if (statSync(source).isDirectory()) mkdirSync(pin);
    else writeFileSync(pin, '');
  }
  return {
    script: pinScript.repeat(pins.size),
    args: [...pins].flatMap(([{ host_path: source }, pin]) => [dirname(source), basename(source), pin]),
    pinOf: (mount) => pins.get(mount),
  };
}
