/** Reads the paths of an Ingress that has ingress-nginx's `use-regex` or `rewrite-target`, on a linear-time engine. */
import { matchGroups, matchSteps, patternProblem, patternWeight } from '@flotilla/cel';
import type { Ingress } from '../object.ts';

/** The limit on the cost of compiling the paths of one Ingress. A typical path weighs about 20. */
const ingressWeightMax = 20_000;

/** As in ingress-nginx, an expression ignores case, and matches at the start of the path. */
const sourceOf = (path: string): string => `(?i)^${path}`;

/** Returns the matched text and the groups, or undefined if the request's path does not match. */
export const matchRegexPath = (rule: string, path: string): readonly string[] | undefined =>
  matchGroups(sourceOf(rule), path);

/** Returns the most steps that `matchRegexPath` can take. */
export const regexPathSteps = (rule: string, path: string): number => matchSteps(sourceOf(rule), path);

/** Describes what keeps the paths from being used as regular expressions, as words that follow an annotation's name. */
export function findRegexPathProblem({ spec }: Ingress): string | undefined {
  let weight = 0;
  for (const { path = '/', pathType } of (spec.rules ?? []).flatMap(({ http }) => http?.paths ?? [])) {
    if (pathType === 'Exact') continue;
    weight += patternWeight(path);
    if (weight > ingressWeightMax) return 'with expressions of this size';
    const problem = patternProblem(sourceOf(path));
    if (problem !== undefined) return `with the path ${path.slice(0, 100)} (${problem.slice(0, 200)})`;
  }
  return undefined;
}

/** True for a path, with an optional query, whose only variables are `$1` to `$9`. */
export const isRewriteTarget = (value: string): boolean => /^(?=[/$])(?:[!"%-~]|\$[1-9])+$/u.test(value);
