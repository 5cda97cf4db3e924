/**
 * Regular expressions from untrusted users. They run on a linear-time engine: JavaScript's backtracking engine would
 * let one bad pattern block the event loop. Syntax and semantics are those of Go's `regexp`.
 */
import { errorMessageOf } from '@flotilla/base';
import { RE2JS } from 're2js';
import { patternWeight } from './weight.ts';

/** The compiled pattern, or the error message. */
type Compiled = { readonly pattern: RE2JS } | { readonly problem: string };

/** The heaviest pattern compiles in a few tenths of a second. */
const weightMax = 100_000;
const tooLarge: Compiled = { problem: 'error parsing regexp: expression too large' };

const compiled = new Map<string, Compiled>();
/** Common CRDs have a few thousand light patterns. Beyond this total weight, the oldest patterns are evicted. */
const keptWeightMax = 1_000_000;
/** A pattern takes memory even when it is empty. */
const keptWeightOf = (source: string): number => patternWeight(source) + 50;
let keptWeight = 0;

function compile(source: string): Compiled {
  try {
    return { pattern: RE2JS.compile(source) };
  } catch (error) {
    return { problem: errorMessageOf(error) };
  }
}

/** @param charge is called with the weight of a pattern before the pattern is compiled, and may throw. */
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

/** The error message for an invalid pattern; undefined for a valid one. */
export function patternProblem(source: string): string | undefined {
  const made = compiledPattern(source);
  return 'problem' in made ? made.problem : undefined;
}

/** Whether the pattern matches anywhere in the string. An invalid pattern matches nothing. */
export function matchesPattern(source: string, text: string): boolean {
  const made = compiledPattern(source);
  return 'pattern' in made && made.pattern.test(text);
}

/** The worst-case number of steps of a match: the string's length times the pattern's instructions. */
export function matchSteps(source: string, text: string): number {
  const made = compiledPattern(source);
  return 'pattern' in made ? text.length * made.pattern.programSize() : 0;
}
