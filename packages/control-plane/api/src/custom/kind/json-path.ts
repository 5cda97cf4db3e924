/**
 * Evaluates the JSONPath expressions with which printer columns select their values. The dialect is that of kubectl
 * (client-go `util/jsonpath`):
 *
 *     .spec.replicas     .status.conditions[?(@.type=="Ready")].status     .metadata.labels.app\.kubernetes\.io/name
 */
import { isRecord, isJsonNumber, toJsonNumber } from '@flotilla/base';

class Mismatch extends Error {}

type Step = (values: readonly unknown[]) => readonly unknown[];
/**
 * Returns the value as an array.
 * @throws Mismatch if the value is not an array
 */
function listOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value as readonly unknown[];
  throw new Mismatch();
}

/**
 * Evaluates the steps of a path, and returns the values that they select. If a step selects the same list or object
 * twice, only one occurrence is kept. Otherwise `[0,0][0,0]…` would double the number of values at each step.
 */
function follow(steps: readonly Step[], root: unknown): readonly unknown[] {
  let values: readonly unknown[] = [root];
  for (const step of steps) {
    const seen = new Set<unknown>();
    values = step(values).filter((value) => typeof value !== 'object' || (!seen.has(value) && seen.add(value)));
  }
  return values;
}

/**
 * A compiled JSONPath. It returns all matching values, or undefined if the path cannot be applied to the value, for
 * example if it indexes something that is not a list.
 */
export type JsonPath = (root: unknown) => readonly unknown[] | undefined;

function innerValues(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return isRecord(value) ? Object.values(value) : [];
}

function fieldStep(name: string): Step {
  return (values) => values.flatMap((value) => (isRecord(value) && Object.hasOwn(value, name) ? [value[name]] : []));
}

function withInner(value: unknown): readonly unknown[] {
  const inner = innerValues(value);
  return inner.length === 0 ? [] : [value, ...inner.flatMap(withInner)];
}

const wildcard: Step = (values) => values.flatMap(innerValues);
const descent: Step = (values) => values.flatMap(withInner);

function rangeStep(text: string): Step {
  const [, first = '', last, every] = /^(-?\d*)(?::(-?\d*))?(?::(-?\d*))?$/u.exec(text) ?? [];
  const isOne = last === undefined && first !== '';
  return (values) =>
    values.flatMap((value) => {
      if (value === null) return [];
      const list = listOf(value);
      const { length } = list;
      const start = first === '' ? 0 : Number(first) < 0 ? Number(first) + length : Number(first);
      const given =
        last === undefined || last === '' ? length : Number(last) < 0 ? Number(last) + length : Number(last);
      const end = isOne ? start + 1 : given;
      if (start < 0 || start > end || end > length) throw new Mismatch();
      const step = every === undefined || every === '' ? 1 : Number(every);
      if (step <= 0) throw new Mismatch();
      return list.slice(start, end).filter((_, index) => index % step === 0);
    });
}

type Comparable = string | number | bigint;

const comparisons: Readonly<Record<string, (a: Comparable, b: Comparable) => boolean>> = {
  '==': (a, b) => a === b,
  '!=': (a, b) => a !== b,
  '<': (a, b) => a < b,
  '<=': (a, b) => a <= b,
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
};

function comparable(value: unknown): Comparable {
  if (typeof value === 'string' || isJsonNumber(value)) return value;
  if (typeof value === 'boolean') return String(value);
  throw new Mismatch();
}

function filterStep(text: string): Step | undefined {
  const [, leftText = text, operator, rightText = ''] = /^([^!<>=]+)([!<>=]+)(.+?)$/su.exec(text) ?? [];
  const left = operandOf(leftText);
  const right = operator === undefined ? undefined : operandOf(rightText);
  const compare = operator === undefined ? undefined : comparisons[operator];
  if (!left || (operator !== undefined && (!right || !compare))) return undefined;
  const isKept = (item: unknown): boolean => {
    const lefts = left(item);
    if (!right || !compare) return lefts.length > 0;
    const rights = right(item);
    if (lefts.length === 0 || rights.length === 0) return false;
    if (lefts.length > 1 || rights.length > 1) throw new Mismatch();
    const [a, b] = [comparable(lefts[0]), comparable(rights[0])];
    if (isJsonNumber(a) !== isJsonNumber(b)) throw new Mismatch();
    return compare(a, b);
  };
  return (values) => values.flatMap((value) => listOf(value).filter(isKept));
}

/**
 * Parses one operand of a filter comparison: a quoted string, a number, a boolean, or a path relative to the current
 * item.
 */
function operandOf(given: string): ((item: unknown) => readonly unknown[]) | undefined {
  const text = given.trim();
  const [, quoted] = /^(?:"((?:[^"\\]|\\.)*)"|'(?:[^'\\]|\\.)*')$/su.exec(text) ?? [];
  if (/^["']/u.test(text)) {
    const inner = quoted ?? text.slice(1, -1);
    const constant = inner.replace(/\\(.)/gsu, '$1');
    return () => [constant];
  }
  if (/^[+-]?\d{1,19}$/u.test(text)) return () => [toJsonNumber(BigInt(text))];
  if (/^[+-]?\d+(?:\.\d+)?$/u.test(text)) return () => [Number(text)];
  if (text === 'true' || text === 'false') return () => [text];
  const steps = stepsOf(text.replace(/^[@$]/u, ''));
  return steps && ((item) => follow(steps, item));
}

/**
 * Returns the index of the `)]` that closes a filter, ignoring brackets inside quoted strings. Returns -1 if the filter
 * is not closed properly.
 */
function filterEnd(text: string): number {
  let quote = '';
  for (let index = 0; index < text.length; index++) {
    const char = text.charAt(index);
    if (quote !== '') quote = char === quote && text.charAt(index - 1) !== '\\' ? '' : quote;
    else if (char === '"' || char === "'") quote = char;
    else if (char === ')') return text.charAt(index + 1) === ']' ? index : -1;
  }
  return -1;
}

function bracketStep(text: string): Step | undefined {
  const parts = text.split(',').map((part) => part.trim());
  if (parts.length > 1) {
    const steps = parts.map(bracketStep);
    return steps.every((step) => step !== undefined) ? (values) => steps.flatMap((step) => step(values)) : undefined;
  }
  if (text === '*') return wildcard;
  const [, key] = /^'([^']*)'$/u.exec(text) ?? [];
  if (key !== undefined) return fieldStep(key.replaceAll('\\', ''));
  return /^-?\d*(?::-?\d*){0,2}$/u.test(text) ? rangeStep(text) : undefined;
}

/** Parses a JSONPath into its steps. Returns undefined if the path is malformed. */
function stepsOf(path: string): readonly Step[] | undefined {
  const steps: Step[] = [];
  let rest = path;
  while (rest !== '') {
    if (rest.startsWith('[?(')) {
      const end = filterEnd(rest);
      const step = end < 0 ? undefined : filterStep(rest.slice(3, end));
      if (!step) return undefined;
      steps.push(step);
      rest = rest.slice(end + 2);
    } else if (rest.startsWith('[')) {
      const end = rest.indexOf(']');
      const step = end < 0 ? undefined : bracketStep(rest.slice(1, end));
      if (!step) return undefined;
      steps.push(step);
      rest = rest.slice(end + 1);
    } else if (rest.startsWith('..')) {
      steps.push(descent);
      rest = rest.slice(/^\.\.[^.[]/u.test(rest) ? 1 : 2);
    } else if (rest.startsWith('.')) {
      const [name = ''] = /^(?:\\.|[^.,[\]$@{}\s\\])*/su.exec(rest.slice(1)) ?? [];
      if (name === '' && rest.length > 1) return undefined;
      if (name !== '') steps.push(name === '*' ? wildcard : fieldStep(name.replaceAll('\\', '')));
      rest = rest.slice(1 + name.length);
    } else {
      return undefined;
    }
  }
  return steps;
}

/** Compiles a JSONPath into a function that evaluates it. Returns undefined if the path is malformed. */
export function jsonPath(path: string): JsonPath | undefined {
  const steps = stepsOf(path);
  if (!steps) return undefined;
  return (root) => {
    try {
      return follow(steps, root);
    } catch (error) {
      if (error instanceof Mismatch) return undefined;
      throw error;
    }
  };
}
