/**
 * Perl, shell and JavaScript programs that live in files of their own. They are passed to the interpreter as an argument, because the
 * child's user or mount namespace may not be able to read the package's directory.
 */
import { readFileSync } from 'node:fs';

/**
 * Returns a script's text without its comment lines. The bundler replaces this module with a table of all scripts by file name.
 * @param url `new URL('./name.sh', import.meta.url)`. The compiler does not copy scripts, so they are read from `src`.
 */
export function readScript(url: URL): string {
  const source = new URL(url.href.replace(/^(.*\/packages\/[^/]+(?:\/[^/]+)?)\/dist\//, '$1/src/'));
  return readFileSync(source, 'utf8').replace(/^\s*(#|\/\/).*\n/gm, '');
}
