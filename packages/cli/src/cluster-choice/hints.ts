/** Words of the commands that we suggest, written so that a shell reads them as they are meant. */
import { basename, delimiter, dirname, isAbsolute, relative, resolve } from 'node:path';
import { shellQuote } from '@flotilla/cluster';
import { nearestStateBase, shellDirectory } from './project.ts';

/**
 * The command in a hint, as it works in another terminal. It is never run through npx, which would fetch whatever
 * package has our name in the registry.
 */
export const ownCommand = commandWord(process.argv[1] ?? 'flotilla');

function commandWord(script: string): string {
  const directory = dirname(script);
  // npm and the README put `node_modules/.bin` on the PATH of one shell only.
  const isOnPath = basename(directory) !== '.bin' && (process.env['PATH'] ?? '').split(delimiter).includes(directory);
  return isOnPath ? basename(script) : pathWord(script, './');
}

export function shellWord(text: string): string {
  return /^[\w./-][\w./,:=@-]*$/.test(text) ? text : shellQuote(text);
}

/** A path below the working directory is written relative to it, behind `prefix`. Any other path is absolute. */
export function pathWord(path: string, prefix = ''): string {
  const fromHere = relative(shellDirectory, path) || '.';
  return fromHere.startsWith('..') || isAbsolute(fromHere) ? shellWord(resolve(path)) : prefix + shellWord(fromHere);
}

/** Returns ` --state-dir PATH`, or nothing for the default directory. */
export function stateFlag(base: string): string {
  return resolve(base) === resolve(nearestStateBase) ? '' : ` --state-dir ${pathWord(base)}`;
}
