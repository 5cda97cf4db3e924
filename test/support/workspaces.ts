/**
 * Lists the directories of the repository's packages, from the `workspaces` in the root package.json. Each package is
 * in the directory of its group, such as `packages/state-store`.
 */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

const manifest = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
  readonly workspaces: readonly string[];
};

/** Maps a package's name without its scope to its directory in the repository: `raft` → `packages/state-store/raft`. */
export const workspaces: ReadonlyMap<string, string> = new Map(
  manifest.workspaces
    .filter((path) => path.startsWith('packages/'))
    .map((directory) => [basename(directory), directory]),
);
