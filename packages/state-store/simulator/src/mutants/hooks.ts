/**
 * A Node.js module hook that inserts mutants (deliberate bugs that have no effect until activated) into compiled files
 * as they are loaded. Node.js runs the hook on a separate thread.
 */
import type { LoadHook } from 'node:module';
import { withDormant } from './dormant.ts';
import { mutants } from './mutants.ts';

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context);
  const here = mutants.filter(({ file }) => url.endsWith(`/packages/state-store/${file}`));
  if (here.length === 0 || !loaded.source) return loaded;
  return { ...loaded, source: withDormant(Buffer.from(loaded.source as Uint8Array).toString(), here) };
};
