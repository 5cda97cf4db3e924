/** Compiles the regular expressions of CEL functions, and charges the meter for them. */
import type { RE2JS } from 're2js';
import { compiledPattern } from '../regex/pattern.ts';
import type { Meter } from '../cost/meter.ts';
import { createFailure, type Failure } from '../values/value.ts';

/** @param meter is charged for compiling, since the pattern may come from an object. */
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
