/** Wildcards in the sources of COPY and in `.dockerignore`: those of Go's `filepath.Match`, and `**` for any directories. */
import { posix } from 'node:path';
import { partsOf } from '../../layers/entries.ts';
import { invalid } from '../dockerfile/words.ts';
import { type FileNode, fromLatin1, resolve, toLatin1, walk } from './tree.ts';

const wildcards: Readonly<Record<string, string>> = { '**/': '(?:.*/)?', '**': '.*', '*': '[^/]*', '?': '[^/]' };

/** Matches the paths that fit the pattern, and all below them. */
function compile(pattern: string): RegExp {
  const source = pattern.replace(/\*\*\/?|[*?]|\[(?:\\.|[^\]\\])+\]|\\?[^]/g, (token) => {
    if (token.length > 2 && token.startsWith('[')) return token;
    return wildcards[token] ?? token.slice(-1).replace(/[$()*+.?[\\\]^{|}]/, '\\$&');
  });
  try {
    return new RegExp(`^${source}(?:/|$)`, 's');
  } catch (error) {
    throw invalid(`invalid pattern ${pattern}`, error);
  }
}

export function hasWildcards(pattern: string): boolean {
  return /[*?[]/.test(pattern);
}

/** The paths that exist and match, sorted. They may lead through symlinks. */
export function glob(root: FileNode, pattern: string): readonly string[] {
  let paths = [''];
  for (const part of partsOf(posix.join('/', pattern))) {
    const matcher = hasWildcards(part) ? compile(part) : undefined;
    paths = paths.flatMap((path) => {
      const { node } = resolve(root, path);
      if (!node?.children) return [];
      if (part === '**') return [path, ...[...walk(node)].map(([below]) => posix.join(path, below))];
      const names = matcher
        ? [...node.children().keys()].filter((name) => matcher.test(fromLatin1(name)))
        : [toLatin1(part)];
      return names.map((name) => posix.join(path, name));
    });
  }
  return [...new Set(paths)].filter((path) => resolve(root, path).node).sort();
}

export interface IgnoreRules {
  ignores(path: string): boolean;
  /** Whether an exception (`!`) can match below an ignored directory. */
  mayKeepBelow(directory: string): boolean;
}

/** @param lines as in `.dockerignore`, where the last one that matches decides */
export function parseIgnoreRules(lines: readonly string[]): IgnoreRules {
  const rules = lines
    .filter((line) => !line.startsWith('#') && line.trim() !== '')
    .map((line) => {
      const isException = line.trim().startsWith('!');
      const parts = partsOf(posix.normalize(line.trim().replace(/^!\s*/, '')));
      return { isException, parts, matcher: compile(parts.join('/')) };
    });
  return {
    ignores: (path) => rules.findLast(({ matcher }) => matcher.test(fromLatin1(path)))?.isException === false,
    mayKeepBelow: (directory) =>
      rules.some(
        ({ isException, parts }) =>
          isException && compile(parts.slice(0, partsOf(directory).length).join('/')).test(fromLatin1(directory)),
      ),
  };
}
