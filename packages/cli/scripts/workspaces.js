/**
 * Lists the directories of the repository's packages, as given by `workspaces` in the root package.json. Each package
 * is inside the folder of its group.
 */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The repository's directory, with a trailing slash. */
export const root = fileURLToPath(new URL('../../../', import.meta.url));

/** Maps a package's name without its scope to its directory in the repository: `raft` → `packages/state-store/raft`. */
export const workspaces = new Map(
  JSON.parse(readFileSync(`${root}package.json`, 'utf8'))
    .workspaces.filter((directory) => directory.startsWith('packages/'))
    .map((directory) => [basename(directory), directory]),
);
