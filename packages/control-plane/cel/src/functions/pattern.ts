/**
 * Compiles the regular expressions that CEL functions use, and charges the cost meter for compiling and matching them.
 */
import type { RE2JS } from 're2js';
import { compiledPattern } from '../regex/pattern.ts';
import type { Meter } from '../cost/meter.ts';
import { createFailure, type Failure } from '../values/value.ts';

/**
 * Compiles a regular expression, or returns a failure if it is invalid.
 * @param meter is charged for the compilation, because the pattern may come from the object being evaluated
 */
export function compilePattern(pattern: string, meter?: Meter): RE2JS | Failure {
  const made = compiledPattern(pattern, (weight) => meter?.touch(weight));
  return 'problem' in made ? createFailure(made.problem) : made.pattern;
}

/** Compiles the pattern, and charges the meter for the worst case of matching it against the string. */
export function patternFor(pattern: string, text: string, meter: Meter): RE2JS | Failure {
  const ready = compilePattern(pattern, meter);
  if (!('message' in ready)) meter.touchText(text.length * ready.programSize());
  return ready;
}
