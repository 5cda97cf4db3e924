/** Implements `rewrite` of k3s's `registries.yaml`, whose expressions and replacements have Go's syntax. */
import { errorMessageOf } from '@flotilla/base';
import type { Report } from '@flotilla/base/schema';

/** Returns a repository's name at a mirror. */
export type Rewrite = (repository: string) => string;

/** The first expression that matches a repository decides its name. */
export function compileRewrites(rules: Readonly<Record<string, string>>, report: Report): Rewrite {
  const compiled = Object.entries(rules).flatMap(([source, replacement]) => {
    try {
      return { pattern: new RegExp(source.replaceAll('(?P<', '(?<'), 'g'), replacement };
    } catch (error) {
      report([source], `is not a valid regular expression: ${errorMessageOf(error)}`);
      return [];
    }
  });
  return (repository) => {
    const rule = compiled.find(({ pattern }) => repository.search(pattern) >= 0);
    if (!rule) return repository;
    let [result, end] = ['', -1];
    for (const match of repository.matchAll(rule.pattern)) {
      // Go ignores an empty match that directly follows another match.
      if (match[0] === '' && match.index === end) continue;
      result += repository.slice(Math.max(end, 0), match.index) + expand(rule.replacement, match);
      end = match.index + match[0].length;
    }
    return result + repository.slice(end);
  };
}

function expand(replacement: string, match: RegExpMatchArray): string {
  return replacement.replace(/\$\{(\w+)\}|\$(\w+)/g, (_, braced: string | undefined, bare: string) => {
    const name = braced ?? bare;
    return match[Number(name)] ?? match.groups?.[name] ?? '';
  });
}
