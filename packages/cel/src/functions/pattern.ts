/**
 * Patterns that users write, on an engine that runs in linear time, without backtracking: one bad pattern must not stop
 * the only thread. Syntax and messages are those of RE2, which Kubernetes uses.
 */
import type { RE2JS } from 're2js';
import { compiledPattern } from '../regex/pattern.ts';
import type { Meter } from '../cost/meter.ts';
import { failure, type Failure } from '../values/value.ts';

/** @param meter counts the work of compiling, for a pattern that an object may have brought. */
export function compilePattern(pattern: string, meter?: Meter): RE2JS | Failure {
  const made = compiledPattern(pattern, (weight) => meter?.touch(weight));
  return 'problem' in made ? failure(made.problem) : made.pattern;
}

/** The pattern, once the meter knows how long it may take on the text. */
export function patternFor(pattern: string, text: string, meter: Meter): RE2JS | Failure {
  const ready = compilePattern(pattern, meter);
  if (!('message' in ready)) meter.touchText(text.length * ready.programSize());
  return ready;
}
