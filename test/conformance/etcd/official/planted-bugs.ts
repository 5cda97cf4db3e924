/**
 * Bugs that only one check of etcd's validator can find, to show that this check runs. This file is also the module
 * hook that plants one of them in a member's compiled code.
 */
import type { LoadHook } from 'node:module';
import { fileURLToPath } from 'node:url';

/** Maps a check of the validator to a change in a file below `packages/state-store/`. */
export const plantedBugs = {
  // Watchers never get the events of one revision.
  watch: {
    file: 'mvcc/dist/watch/event-feed.js',
    find: 'feed.gather(watchers, event);',
    replace: 'if (event.revision !== 20) feed.gather(watchers, event);',
  },
  // A read at a past revision returns the newest keys.
  serializable: {
    file: 'mvcc/dist/reads/range.js',
    find: ') : revision;',
    replace: ') : state.revision;',
  },
} as const;
export type PlantedBug = keyof typeof plantedBugs;

/** Returns the arguments with which Node runs a member that has the bug. The bundle can't be patched by file. */
export function programWith(bug: PlantedBug): readonly string[] {
  const register = `import { register } from 'node:module'; register(${JSON.stringify(`${import.meta.url}?${bug}`)});`;
  const program = new URL('../../../../packages/state-store/store-server/dist/bin.js', import.meta.url);
  return [`--import=data:text/javascript,${encodeURIComponent(register)}`, fileURLToPath(program)];
}

export const load: LoadHook = async (url, context, nextLoad) => {
  const { file, find, replace } = plantedBugs[new URL(import.meta.url).search.slice(1) as PlantedBug];
  const loaded = await nextLoad(url, context);
  if (!url.endsWith(`/packages/state-store/${file}`)) return loaded;
  const source = Buffer.from(loaded.source as Uint8Array).toString();
  const parts = source.split(find);
  if (parts.length !== 2) throw new Error(`cannot plant the bug: ${file} must contain "${find}" once`);
  return { ...loaded, source: parts.join(replace) };
};
