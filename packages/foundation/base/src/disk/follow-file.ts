/** Reads a settings file on demand, and parses it again only when it has changed. */
import { readFileSync, statSync } from 'node:fs';

/**
 * Returns a function that returns the current parsed content of a settings file. Each call runs one `stat`, and the
 * file is parsed again only if it has changed. A missing file is treated as empty.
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
