/** The CEL functions that transform strings, such as `replace`, `split`, `substring` and `join`. */
import type { Meter } from '../cost/meter.ts';
import { type CostModel, literalNumber, perCharacter, stringScanCost, type Sized, sizeOfFirst } from '../cost/model.ts';
import { exactly, nothing, multiplyRanges, type Range, scaleRange, sumRanges, unbounded } from '../cost/range.ts';
import { type Functions, memberOverload, type Overload, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import { sliceCodePoints } from '../values/code-points.ts';
import {
  listElements,
  createFailure,
  type Failure,
  type List,
  createList,
  shortText,
  costSizeOf,
  textSize,
  type Value,
} from '../values/value.ts';
import { formatText } from './format-text.ts';
import { dyn, int, listParameter as listOfType, string } from './parameters.ts';

const outOfRange = (index: bigint): Failure => createFailure(`index out of range: ${index}`);

/**
 * Splits a string like Go's `strings.SplitN`: into at most `limit` parts, the last of which is the remainder. A
 * negative limit means no limit.
 */
function split(text: string, separator: string, limit: bigint): readonly string[] {
  const parts = separator === '' ? Array.from(text) : text.split(separator);
  const count = Number(limit);
  if (count < 0 || parts.length <= count) return parts;
  return count === 0 ? [] : [...parts.slice(0, count - 1), parts.slice(count - 1).join(separator)];
}

/**
 * Replaces substrings like Go's `strings.Replace`. An empty `old` string matches before each character and at the end.
 */
function replace([text, old, fresh, limit]: readonly [string, string, string, bigint], meter: Meter): string {
  const parts = old === '' ? ['', ...Array.from(text), ''] : text.split(old);
  const found = parts.length - 1;
  const count = limit < 0n || limit > BigInt(found) ? found : Number(limit);
  meter.touchText(text.length + count * fresh.length);
  return (
    parts.slice(0, count + 1).join(fresh) +
    parts
      .slice(count + 1)
      .map((part) => old + part)
      .join('')
  );
}

/**
 * Estimates the size of the result of `replace`. The result is largest when the longest replacement replaces the
 * shortest match, and smallest in the opposite case.
 */
function replacedSize([text, old, fresh]: readonly Sized[]): Range {
  if (!text || !old || !fresh) return nothing;
  const bound = (size: number, found: number, isKept: boolean): readonly [count: number, kept: number] => {
    if (found === 0) return [Math.min(size + 1, unbounded), size];
    return isKept ? [0, size] : [Math.ceil(size / found), 0];
  };
  const [maxCount, maxKept] = bound(text.size.max, old.size.min, fresh.size.max <= old.size.min);
  const [minCount, minKept] = bound(text.size.min, old.size.max, old.size.max <= fresh.size.min);
  return sumRanges(multiplyRanges({ min: minCount, max: maxCount }, fresh.size), { min: minKept, max: maxKept });
}

const replacing = stringScanCost({ of: 0, times: 2, result: replacedSize });
const splitting = stringScanCost({
  of: 0,
  times: 2,
  result: (args) => ({ min: 0, max: literalNumber(args[2], sizeOfFirst(args).max) }),
});
const changing = stringScanCost({ of: 0, result: sizeOfFirst });
const quoting = stringScanCost({
  of: 0,
  result: (args) => ({ min: sizeOfFirst(args).min + 2, max: Math.min(sizeOfFirst(args).max * 2 + 2, unbounded) }),
});

const joining: CostModel = {
  estimate([list, separator]) {
    const { size, itemSize } = list ?? { size: nothing, itemSize: nothing };
    const gaps = { min: Math.max(0, size.min - 1), max: Math.max(0, size.max - 1) };
    const all = sumRanges(
      multiplyRanges(size, itemSize),
      separator ? multiplyRanges(separator.size, gaps) : exactly(0),
    );
    return { cost: scaleRange(all, perCharacter), size: all };
  },
  actual: () => 0,
  ofResult: (result) => Math.ceil(costSizeOf(result) * 2 * perCharacter),
};

function join(list: List, separator: string, meter: Meter): Value {
  const parts: string[] = [];
  for (const element of listElements(list)) {
    if (typeof element !== 'string') return createFailure(`join: invalid input: ${shortText(element)}`);
    meter.touchText(element.length + separator.length);
    parts.push(element);
  }
  return parts.join(separator);
}

function changed(run: (text: string) => string): readonly Overload[] {
  return [memberOverload({ takes: [string], gives: types.string, cost: changing, run: ([text]) => run(text) })];
}

const escapes: Readonly<Record<string, string>> = {
  '\u0007': '\\a',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\v': '\\v',
  '\\': '\\\\',
  '"': '\\"',
};
const quote = (text: string): string => `"${Array.from(text, (char) => escapes[char] ?? char).join('')}"`;

const texts = types.list(types.string);

export const changeFunctions: Functions = new Map([
  [
    'charAt',
    [
      memberOverload({
        takes: [string, int],
        gives: types.string,
        run([text, index]) {
          const isEnd = index === BigInt(textSize(text));
          return sliceCodePoints(text, index, isEnd ? index : index + 1n) ?? outOfRange(index);
        },
      }),
    ],
  ],
  ['lowerAscii', changed((text) => text.replaceAll(/[A-Z]+/gu, (part) => part.toLowerCase()))],
  ['upperAscii', changed((text) => text.replaceAll(/[a-z]+/gu, (part) => part.toUpperCase()))],
  ['trim', changed((text) => text.replaceAll(/^\p{White_Space}+|(?<!\p{White_Space})\p{White_Space}+$/gu, ''))],
  [
    'replace',
    [
      memberOverload({
        takes: [string, string, string],
        gives: types.string,
        cost: replacing,
        run: ([text, old, fresh], meter) => replace([text, old, fresh, -1n], meter),
      }),
      memberOverload({ takes: [string, string, string, int], gives: types.string, cost: replacing, run: replace }),
    ],
  ],
  [
    'split',
    [
      memberOverload({
        takes: [string, string],
        gives: texts,
        cost: splitting,
        run: ([text, by]) => createList(split(text, by, -1n)),
      }),
      memberOverload({
        takes: [string, string, int],
        gives: texts,
        cost: splitting,
        run: ([text, by, limit]) => createList(split(text, by, limit)),
      }),
    ],
  ],
  [
    'substring',
    [
      memberOverload({
        takes: [string, int],
        gives: types.string,
        cost: changing,
        run: ([text, start]) => sliceCodePoints(text, start) ?? outOfRange(start),
      }),
      memberOverload({
        takes: [string, int, int],
        gives: types.string,
        cost: changing,
        run([text, start, end]) {
          if (start > end) return createFailure(`invalid substring range. start: ${start}, end: ${end}`);
          return (
            sliceCodePoints(text, start, end) ?? outOfRange(start < 0n || start > BigInt(textSize(text)) ? start : end)
          );
        },
      }),
    ],
  ],
  [
    'join',
    [
      memberOverload({
        takes: [listOfType(string)],
        gives: types.string,
        cost: joining,
        run: ([list], meter) => join(list, '', meter),
      }),
      memberOverload({
        takes: [listOfType(string), string],
        gives: types.string,
        cost: joining,
        run: ([list, separator], meter) => join(list, separator, meter),
      }),
    ],
  ],
  [
    'format',
    [
      memberOverload({
        takes: [string, listOfType(dyn)],
        gives: types.string,
        cost: stringScanCost({ of: 0 }),
        run: ([text, args], meter) => formatText(text, args, meter),
      }),
    ],
  ],
  [
    'strings.quote',
    [globalOverload({ takes: [string], gives: types.string, cost: quoting, run: ([text]) => quote(text) })],
  ],
]);
