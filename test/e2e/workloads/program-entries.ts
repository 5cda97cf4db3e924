/** Layer entries that put files of this machine into an image, at the same paths. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join, normalize } from 'node:path';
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

/** Debian keeps each version of a program in a directory of its own. */
export function installedVersion(parent: string, pattern: RegExp): string | undefined {
  return existsSync(parent) ? readdirSync(parent).findLast((name) => pattern.test(name)) : undefined;
}

export function filesBelow(directory: string): readonly string[] {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => join(directory, name));
  return paths.filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true);
}

export const postgresVersion = installedVersion('/usr/lib/postgresql', /^\d+$/);

/** Debian's PostgreSQL server with these of its client programs, and the directory of the programs. */
export function postgresEntries(...clients: readonly string[]): { bin: string; entries: readonly LayerEntry[] } {
  const home = `/usr/lib/postgresql/${postgresVersion}`;
  const programs = [
    ...['initdb', 'postgres', ...clients].map((name) => `bin/${name}`),
    'lib/plpgsql.so',
    'lib/dict_snowball.so',
  ];
  const data = [...filesBelow(`/usr/share/postgresql/${postgresVersion}`), '/usr/share/zoneinfo/UTC'];
  return { bin: `${home}/bin`, entries: programEntries(...programs.map((name) => join(home, name)), ...data) };
}
