/** Words of the commands that we suggest, written so that a shell reads them as they are meant. */
import { isAbsolute, relative, resolve } from 'node:path';
import { defaultStateBase } from './state-directory.ts';

/** The command's name in a hint. With `npx` a shell finds the command wherever it is: in a project, installed globally, or in npm's cache. */
export const ownCommand = 'npx flotilla';

export function quoted(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}

/** A path below the working directory is written relative to it, behind `prefix`. Any other path is absolute. */
export function pathWord(path: string, prefix = ''): string {
  const word = (text: string): string => (/^[\w./-]+$/.test(text) ? text : quoted(text));
  const fromHere = relative('.', path) || '.';
  return fromHere.startsWith('..') || isAbsolute(fromHere) ? word(resolve(path)) : prefix + word(fromHere);
}

/** Returns ` --state-dir PATH`, or nothing for the default directory. */
export function stateFlag(base: string): string {
  return resolve(base) === resolve(defaultStateBase) ? '' : ` --state-dir ${pathWord(base)}`;
}
