/**
 * Determines which of the host's programs and files are visible to containers without an image, and which paths must be
 * masked.
 */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { isAbsolute, join, relative } from 'node:path';
import { isBelow } from '@flotilla/linux';
import { defaultPath, isSeenByContainers } from './machine-root.ts';

export function hasProgram(program: string): boolean {
  // `node` is always available, because this process's Node.js binary, regardless of its path, is mounted into
  // containers.
  if (program === 'node') return true;
  if (program.includes('/')) return isAbsolute(program) && isSeenByContainers(program) && isProgram(program);
  return defaultPath.split(':').some((directory) => isProgram(join(directory, program)));
}

function isProgram(path: string): boolean {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat?.isFile() === true && (stat.mode & 0o111) !== 0;
}

/**
 * Returns the private paths that must be masked in containers, with symlinks resolved and nested paths omitted.
 * Containers see the host's /usr and /opt, where some people keep a home directory or a cluster's state (such as
 * `/usr/src/app`).
 */
export function pathsToCover(privatePaths: readonly string[]): readonly string[] {
  return outermost(realPaths(privatePaths).filter((path) => isSeenByContainers(path) && !holdsPrograms(path)));
}

/**
 * Returns those of `paths` that are strictly below `directory`, as relative paths and with nested paths omitted. The
 * path `directory` must not contain symlinks.
 */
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

/**
 * Returns true if the path is or contains a directory of the default PATH. Such a path must not be masked even if it is
 * a home directory: some system accounts have a home such as /usr/sbin.
 */
function holdsPrograms(path: string): boolean {
  return defaultPath.split(':').some((directory) => `${directory}/`.startsWith(`${path}/`));
}
