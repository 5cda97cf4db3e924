/**
 * Containers see the machine's /usr and /opt, and some people keep a home or a cluster's state there, as in `/usr/src/app`. Such paths are
 * covered in each container.
 */
import { existsSync, realpathSync } from 'node:fs';
import { defaultPath, isSeenByContainers } from './container-root.ts';

/** Returns those of the paths that containers would see, without links, and none that lies below another. */
export function pathsToCover(privatePaths: readonly string[]): readonly string[] {
  const real = new Set(privatePaths.filter((path) => existsSync(path)).map((path) => realpathSync(path)));
  const seen = [...real].filter((path) => isSeenByContainers(path) && !holdsPrograms(path));
  return seen.filter((path) => !seen.some((other) => path.startsWith(`${other}/`)));
}

/** The homes of system accounts are directories such as /usr/sbin. */
function holdsPrograms(path: string): boolean {
  return defaultPath.split(':').some((directory) => `${directory}/`.startsWith(`${path}/`));
}
