/**
 * Reads the Perl, shell and JavaScript helper scripts that are kept in separate source files. A script's text is passed
 * to its interpreter as an argument, because the package directory may not be readable in the child's user or mount
 * namespace.
 */
import { readFileSync } from 'node:fs';

/**
 * Returns a script's text with its comment lines removed. In the bundled build, this module is replaced by a table of
 * all scripts, keyed by file name.
 * @param url the script's location, written as `new URL('./name.sh', import.meta.url)`. The file is read from `src`,
 *   because the compiler does not copy scripts to `dist`.
 */
export function readScript(url: URL): string {
  const source = new URL(url.href.replace(/^(.*\/packages\/[^/]+(?:\/[^/]+)?)\/dist\//, '$1/src/'));
  return readFileSync(source, 'utf8').replace(/^\s*(#|\/\/).*\n/gm, '');
}
