/** The directories of the repository's packages. The root's package.json lists them, each below the folder of its group. */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

const manifest = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8')) as {
  readonly workspaces: readonly string[];
};

/** Maps a package's name without its scope to its directory in the repository: `raft` → `packages/state-store/raft`. */
export const workspaces: ReadonlyMap<string, string> = new Map(
  manifest.workspaces.map((directory) => [basename(directory), directory]),
);

/**
 * Returns the directory of the package that a developer has named with `PACKAGE=`.
 * @throws if there is no such package
 */
export function packageDirectory(name: string | undefined): string {
  const directory = workspaces.get(name ?? '');
  if (directory === undefined) throw new Error(`PACKAGE must be one of: ${[...workspaces.keys()].join(', ')}`);
  return directory;
}
