import { readFileSync, statSync } from 'node:fs';

/**
 * Returns a function that gives the parsed content of a settings file as it is now. Each call costs one `stat`; the file
 * is parsed again only after a change. A missing file counts as empty.
 */
export function followFile<T>(path: string, parse: (text: string) => T): () => T {
  let known: { readonly version: string; readonly value: T } | undefined;
  return () => {
    const stats = statSync(path, { throwIfNoEntry: false });
    const version = `${stats?.ino} ${stats?.ctimeMs} ${stats?.size}`;
    if (known?.version !== version) known = { version, value: parse(stats ? readFileSync(path, 'utf8') : '') };
    return known.value;
  };
}
