/**
 * Patterns from untrusted users. They run on an engine that takes linear time: with JavaScript's own, one bad pattern
 * would stop the thread that all requests share. Syntax and meaning are those of Go's `regexp`.
 */
import { messageOf } from '@flotilla/base';
import { RE2JS } from 're2js';
import { patternWeight } from './weight.ts';

/** The pattern, or what is wrong with it. */
type Compiled = { readonly pattern: RE2JS } | { readonly problem: string };

/** The heaviest pattern compiles in a few tenths of a second. */
const weightMax = 100_000;
const tooLarge: Compiled = { problem: 'error parsing regexp: expression too large' };

const compiled = new Map<string, Compiled>();
/** Definitions in use have some thousands of light patterns; the oldest patterns make room. */
const keptWeightMax = 1_000_000;
/** A pattern takes memory even when it is empty. */
const keptWeightOf = (source: string): number => patternWeight(source) + 50;
let keptWeight = 0;

function compile(source: string): Compiled {
  try {
    return { pattern: RE2JS.compile(source) };
  } catch (error) {
    return { problem: messageOf(error) };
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

/** Undefined for a pattern that can be used. */
export function patternProblem(source: string): string | undefined {
  const made = compiledPattern(source);
  return 'problem' in made ? made.problem : undefined;
}

/** Whether the pattern matches somewhere in the text. One that can't be used matches nothing. */
export function matchesPattern(source: string, text: string): boolean {
  const made = compiledPattern(source);
  return 'pattern' in made && made.pattern.test(text);
}

/** The most steps that a match can take: one for each character and each instruction of the pattern. */
export function matchSteps(source: string, text: string): number {
  const made = compiledPattern(source);
  return 'pattern' in made ? text.length * made.pattern.programSize() : 0;
}
