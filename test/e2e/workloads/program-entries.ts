/** Layer entries that put files of this machine into an image, at the same paths. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { normalize } from 'node:path';
import type { LayerEntry } from '@flotilla/oci/test/support/image-bench';

/** The files, and the shared libraries that the programs among them need. */
export function programEntries(...paths: readonly string[]): readonly LayerEntry[] {
  const { stdout } = spawnSync('ldd', paths, { encoding: 'utf8' });
  const libraries = [...stdout.matchAll(/(\/\S+) \(0x/g)].map(([, path = '']) => normalize(path));
  return [...new Set([...paths, ...libraries])].map((path) => ({
    name: path.slice(1),
    text: readFileSync(path),
    mode: 0o755,
  }));
}
