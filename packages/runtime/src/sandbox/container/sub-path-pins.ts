/**
 * Another container of the pod can put a link in the place of a `subPath` at any moment, and lead the mount to the machine's files
 * (CVE-2017-1002101). So the path is mounted at a *pin* first, which no container can change, and checked there. The container gets the pin.
 * That happens in the container's mount namespace before its root is entered, so the pins go with the machine's other mounts.
 */
import { mkdirSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Mount } from '@flotilla/cri';

export interface SubPathPins {
  /** Shell text that mounts the pins. */
  readonly script: string;
  /** The arguments that the text takes off the shell's list. */
  readonly args: readonly string[];
  /** Undefined for a mount that is no `subPath`. */
  pinOf(mount: Mount): string | undefined;
}

/**
 * Arguments: directory, name, pin. The shell enters the directory, and the kernel says where that is. `mount` may follow a link of that name, but
 * `stat` does not: the pin is good only if it is the very file that the directory holds.
 */
const pinScript = `(
if cd -P "$1" && [ "$PWD" = "$1" ] && mount --no-canonicalize --rbind "./$2" "$3" &&
  found=$(stat -c %d:%i "./$2") && [ "$found" = "$(stat -c %d:%i "$3")" ]; then exit; fi
echo "failed to prepare the subPath $2: a link has taken its place" >&2
exit 1
)
shift 3
`;

/** Makes the mount points of the pins. @param directory no container sees it */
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
