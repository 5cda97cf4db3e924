/**
 * Formats the parts of commands that messages suggest to the user, with quoting so that they can be pasted into a
 * shell.
 */
import { basename, delimiter, dirname, isAbsolute, relative, resolve } from 'node:path';
import { shellWord } from '@flotilla/base';
import { namesSharedCluster, nearestStateBase, shellDirectory } from './project.ts';

/**
 * The name or path of this executable as it appears in suggested commands, in a form that also works in another
 * terminal. It never uses npx, which would download whichever package has our name in the npm registry.
 */
export const ownCommand = commandWord(process.argv[1] ?? 'flotilla');

function commandWord(script: string): string {
  const directory = dirname(script);
  // A `node_modules/.bin` directory does not count as being on the PATH, because npm and the README's instructions add
  // it to the PATH of the current shell only.
  const isOnPath = basename(directory) !== '.bin' && (process.env['PATH'] ?? '').split(delimiter).includes(directory);
  return isOnPath ? basename(script) : pathWord(script, './');
}

/**
 * Formats a path as a shell argument. A path inside the working directory is made relative and preceded by `prefix`.
 * Any other path is made absolute.
 */
export function pathWord(path: string, prefix = ''): string {
  const fromHere = relative(shellDirectory, path) || '.';
  return fromHere.startsWith('..') || isAbsolute(fromHere) ? shellWord(resolve(path)) : prefix + shellWord(fromHere);
}

/**
 * Returns ` --state-dir PATH`, or nothing for the default directory.
 * @param cluster the cluster that the suggested command names. The name of the shared cluster needs no directory.
 */
export function stateFlag(base: string, cluster?: string): string {
  const isImplied = resolve(base) === resolve(nearestStateBase) || namesSharedCluster({ stateDir: base, cluster });
  return isImplied ? '' : ` --state-dir ${pathWord(base)}`;
}
