/** Functions that copy files from this machine into the layers of test images, keeping their paths. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join, normalize } from 'node:path';
import type { LayerEntry } from '@flotilla/oci/test/support/image-bench';

/** Returns layer entries for the given files, and for the shared libraries that the executables among them need. */
export function programEntries(...paths: readonly string[]): readonly LayerEntry[] {
  const { stdout } = spawnSync('ldd', paths, { encoding: 'utf8' });
  const libraries = [...stdout.matchAll(/(\/\S+) \(0x/g)].map(([, path = '']) => normalize(path));
  return [...new Set([...paths, ...libraries])].map((path) => ({
    name: path.slice(1),
    text: readFileSync(path),
    mode: 0o755,
  }));
}

/**
 * Returns the name of the last entry of `parent` that matches `pattern`, or undefined if there is none. Debian installs
 * each version of some programs in a separate directory, such as `/usr/lib/postgresql/15`.
 */
export function installedVersion(parent: string, pattern: RegExp): string | undefined {
  return existsSync(parent) ? readdirSync(parent).findLast((name) => pattern.test(name)) : undefined;
}

export function filesBelow(directory: string): readonly string[] {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => join(directory, name));
  return paths.filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true);
}

export const postgresVersion = installedVersion('/usr/lib/postgresql', /^\d+$/);

/**
 * Returns the layer entries for Debian's PostgreSQL server and the named client programs, and the directory that
 * contains the programs.
 */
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
