/** Which host files containers see, and which are masked. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { isAbsolute, join, relative } from 'node:path';
import { isBelow } from '@flotilla/linux';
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
  return outermost(realPaths(privatePaths).filter((path) => isSeenByContainers(path) && !holdsPrograms(path)));
}

/** The paths that lie strictly below a directory, relative to it, with nested paths left out. The directory has no symlinks. */
export function pathsWithin(directory: string, paths: readonly string[]): readonly string[] {
  const below = realPaths(paths).filter((path) => path !== directory && isBelow(path, directory));
  return outermost(below).map((path) => relative(directory, path));
}

function realPaths(paths: readonly string[]): readonly string[] {
  return [...new Set(paths.filter((path) => existsSync(path)).map((path) => realpathSync(path)))];
}

function outermost(paths: readonly string[]): readonly string[] {
  return paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)));
}

/** The homes of system accounts are directories such as /usr/sbin. */
function holdsPrograms(path: string): boolean {
  return defaultPath.split(':').some((directory) => `${directory}/`.startsWith(`${path}/`));
}
