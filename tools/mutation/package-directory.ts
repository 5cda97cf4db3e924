/** Reads the `PACKAGE=` of the mutation and coverage targets. */
import { workspaces } from '#support/workspaces.js';

/**
 * Returns the directory of the named package.
 * @throws Error if there is no such package
 */
export function packageDirectory(name: string | undefined): string {
  const directory = workspaces.get(name ?? '');
  if (directory === undefined) throw new Error(`PACKAGE must be one of: ${[...workspaces.keys()].join(', ')}`);
  return directory;
}
