/**
 * Compiles, caches and matches regular expressions from untrusted users. They run on a linear-time engine, because
 * JavaScript's backtracking engine would let one bad pattern block the event loop. The syntax and semantics are those
 * of Go's `regexp`.
 */
import { errorMessageOf } from '@flotilla/base';
import { RE2JS } from 're2js';
import { patternWeight } from './weight.ts';

/** The compiled pattern, or the error message. */
type Compiled = { readonly pattern: RE2JS } | { readonly problem: string };

/**
 * Maximum weight (estimated compilation cost) of a pattern. A pattern of this weight compiles in a few tenths of a
 * second.
 */
const weightMax = 100_000;
const tooLarge: Compiled = { problem: 'error parsing regexp: expression too large' };

const compiled = new Map<string, Compiled>();
/**
 * Maximum total weight (estimated compilation cost) of the cached compiled patterns. Beyond it, the oldest patterns are
 * evicted. Common CRDs contain a few thousand patterns of low weight.
 */
const keptWeightMax = 1_000_000;
/**
 * Returns the amount that a pattern counts toward the size limit of the cache of compiled patterns. It includes a fixed
 * overhead, because even an empty pattern takes memory.
 */
const keptWeightOf = (source: string): number => patternWeight(source) + 50;
let keptWeight = 0;

function compile(source: string): Compiled {
  try {
    return { pattern: RE2JS.compile(source) };
  } catch (error) {
    return { problem: errorMessageOf(error) };
  }
}

/**
 * Compiles a regular expression or returns it from the cache. The result is a problem if the pattern is invalid or too
 * large.
 * @param charge is called with the pattern's weight (estimated compilation cost) before the pattern is compiled, and
 *   may throw
 */
export function compiledPattern(source: string, charge?: (weight: number) => void): Compiled {
  const known = compiled.get(source);
  if (known) return known;
  const weight = source.length > weightMax ? Infinity : patternWeight(source);
  if (weight > weightMax) return tooLarge;
  charge?.(weight);
  const made = compile(source);
  compiled.set(source, made);
  keptWeight += keptWeightOf(source);
  for (const oldest of compiled.keys()) {
    if (keptWeight <= keptWeightMax) break;
    compiled.delete(oldest);
    keptWeight -= keptWeightOf(oldest);
  }
  return made;
}

/** Returns the error message for an invalid regular expression, or undefined for a valid one. */
export function patternProblem(source: string): string | undefined {
  const made = compiledPattern(source);
  return 'problem' in made ? made.problem : undefined;
}

/** Returns true if the pattern matches anywhere in the string. An invalid pattern matches nothing. */
export function matchesPattern(source: string, text: string): boolean {
  const made = compiledPattern(source);
  return 'pattern' in made && made.pattern.test(text);
}

/** Returns the first match of a pattern, followed by its groups, or undefined if there is none. */
export function matchGroups(source: string, text: string): readonly string[] | undefined {
  const made = compiledPattern(source);
  const matcher = 'pattern' in made ? made.pattern.matcher(text) : undefined;
  if (!matcher?.find()) return undefined;
  return Array.from({ length: matcher.groupCount() + 1 }, (_, index) => matcher.group(index) ?? '');
}

/**
 * Returns the worst-case number of steps to match a pattern: the string's length times the number of instructions in
 * the compiled pattern.
 */
export function matchSteps(source: string, text: string): number {
  const made = compiledPattern(source);
  return 'pattern' in made ? text.length * made.pattern.programSize() : 0;
}
