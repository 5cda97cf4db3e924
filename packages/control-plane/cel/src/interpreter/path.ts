/**
 * Plans field selection and indexing: `a.b`, `a[b]`, `a.?b`, `a[?b]` and `has(a.b)`. Each step of a path costs one cost
 * unit.
 */
import {
  createFailure,
  type Failure,
  hasKind,
  none,
  createOptional,
  shortText,
  typeNameOf,
  type Value,
} from '../values/value.ts';
import type { Select } from '../syntax/expression.ts';
import { type Frame, pathStep, stepResolver, type Run, type Step } from './step.ts';

function indexOf(key: Value): number | Failure {
  if (typeof key === 'bigint') return Number(key);
  if (hasKind(key, 'uint')) return Number(key.value);
  if (typeof key !== 'number') return createFailure(`unsupported index type '${typeNameOf(key)}' in list`);
  return Number.isInteger(key) ? key : createFailure(`unsupported index value ${key} in list`);
}

/** Looks up a key, field or index in a map, object or list. Returns undefined if it does not exist. */
function find(container: Value, key: Value): Value | undefined {
  if (hasKind(container, 'map')) {
    const value = container.get(key);
    return value === undefined ? container.fallback : value;
  }
  if (hasKind(container, 'made')) return container.fields.get(shortText(key));
  if (!hasKind(container, 'list')) return undefined;
  const index = indexOf(key);
  if (typeof index !== 'number') return index;
  return index >= 0 && index < container.size ? container.at(index) : undefined;
}

function missing(container: Value, key: Value): Failure {
  return createFailure(`${hasKind(container, 'list') ? 'index out of bounds' : 'no such key'}: ${shortText(key)}`);
}

/**
 * Evaluates one field selection or index operation. If the container is an optional value, the result is optional too
 * (optional chaining).
 */
function step(
  container: Value,
  key: Value,
  { isOptional, frame }: { readonly isOptional: boolean; readonly frame: Frame },
): Value {
  if (hasKind(container, 'failure')) return container;
  if (hasKind(key, 'failure')) return key;
  const inner = hasKind(container, 'optional') ? container.value : container;
  if (inner === undefined) return none;
  const found = find(inner, key);
  const mayMiss = isOptional || hasKind(container, 'optional');
  if (found !== undefined || !mayMiss) frame.meter.charge(1);
  if (found === undefined) return mayMiss ? none : missing(inner, key);
  return mayMiss && !hasKind(found, 'failure') ? createOptional(found) : found;
}

export function planSelect({ field, isTest }: Select, operand: Step): Step {
  const container = stepResolver(operand);
  if (!isTest) return pathStep((frame) => step(container(frame), field, { isOptional: false, frame }));
  return pathStep((frame) => {
    const value = container(frame);
    if (hasKind(value, 'failure')) return value;
    frame.meter.charge(1);
    const inner = hasKind(value, 'optional') ? value.value : value;
    const found = inner === undefined ? undefined : find(inner, field);
    return hasKind(found, 'failure') ? found : found !== undefined;
  }, 0);
}

export function planIndex(operand: Step, key: Step, isOptional: boolean): Step {
  const [container, index]: readonly Run[] = [stepResolver(operand), stepResolver(key)];
  if (!container || !index) return operand;
  return pathStep((frame) => step(container(frame), index(frame), { isOptional, frame }));
}
