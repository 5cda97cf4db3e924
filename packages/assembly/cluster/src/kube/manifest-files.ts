/**
 * Expands a path to a list of manifest files. The path can be a file, a directory of manifests, or a glob pattern with
 * `*` and `?`.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';

export const isManifestName = (name: string): boolean => /[.](ya?ml|json)$/.test(name);
const isPattern = (text: string): boolean => /[*?]/.test(text);

/**
 * Returns the manifest files that a file path, directory or glob pattern refers to, sorted by name.
 * @throws OperatingError `MANIFEST_INVALID` if there are none
 */
export function manifestFiles(path: string): readonly string[] {
  const found = isPattern(path) ? matching(path) : [path];
  const files = found.flatMap((one) => {
    if (!existsSync(one) || !statSync(one).isDirectory()) return one;
    return entriesOf(one)
      .filter(isManifestName)
      .map((name) => join(one, name));
  });
  if (files.length === 0) throw new OperatingError('MANIFEST_INVALID', `there is no manifest at ${path}`);
  return files;
}

function matching(pattern: string): readonly string[] {
  const [first = '', ...segments] = pattern.split(/[/\\]/);
  let found = isPattern(first) ? inDirectory('', first) : [first === '' ? '/' : first];
  for (const segment of segments) {
    found = found.flatMap((at) => (isPattern(segment) ? inDirectory(at, segment) : [join(at, segment)]));
  }
  return found.filter((path) => existsSync(path));
}

function inDirectory(directory: string, pattern: string): readonly string[] {
  if (pattern.includes('**')) {
    throw new OperatingError(
      'MANIFEST_INVALID',
      `${pattern}: \`**\` is not supported, and \`*\` matches only within one name; name each directory`,
    );
  }
  const literal = pattern.replace(/[.+^${}()|[\]\\]/g, '\\$&');
  const name = new RegExp(`^${literal.replaceAll('*', '.*').replaceAll('?', '.')}$`);
  const from = directory === '' ? '.' : directory;
  if (!existsSync(from) || !statSync(from).isDirectory()) return [];
  return entriesOf(from)
    .filter((entry) => name.test(entry) && !entry.startsWith('.'))
    .map((entry) => join(directory, entry));
}

function entriesOf(directory: string): readonly string[] {
  return readdirSync(directory).sort();
}
