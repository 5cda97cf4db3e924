/** Which host files containers see, and which are masked. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { defaultPath, isSeenByContainers } from './machine-root.ts';

export function hasProgram(program: string): boolean {
  // Containers always have the Node that runs this process, wherever it is installed.
  if (program === 'node') return true;
  if (program.includes('/')) return isAbsolute(program) && isSeenByContainers(program) && isProgram(program);
  return defaultPath.split(':').some((directory) => isProgram(join(directory, program)));
}

function isProgram(path: string): boolean {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat?.isFile() === true && (stat.mode & 0o111) !== 0;
}

/**
 * Containers see the host's /usr and /opt, where some people keep a home or a cluster's state (`/usr/src/app`). Returns
 * the private paths that must therefore be masked, with symlinks resolved and nested paths left out.
 */
export function pathsToCover(privatePaths: readonly string[]): readonly string[] {
  const real = new Set(privatePaths.filter((path) => existsSync(path)).map((path) => realpathSync(path)));
  const seen = [...real].filter((path) => isSeenByContainers(path) && !holdsPrograms(path));
  return seen.filter((path) => !seen.some((other) => path.startsWith(`${other}/`)));
}

/** The homes of system accounts are directories such as /usr/sbin. */
function holdsPrograms(path: string): boolean {
  return defaultPath.split(':').some((directory) => `${directory}/`.startsWith(`${path}/`));
}
