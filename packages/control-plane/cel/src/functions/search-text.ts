/**
 * The CEL functions that search a string for a substring or a regular expression. Offsets are counted in code points.
 */
import { stopsNearMatch } from '../regex/weight.ts';
import type { Meter } from '../cost/meter.ts';
import { type CostModel, finding, matching, reading, stringScanCost, searching } from '../cost/model.ts';
import { type Functions, memberOverload, type Overload, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import { toCodePointIndex, toCodeUnitIndex } from '../values/code-points.ts';
import { createFailure, type Failure, hasKind, type List, createList, textSize, type Value } from '../values/value.ts';
import { int, string } from './parameters.ts';
import { patternFor } from './pattern.ts';

/** A forward or backward search for `part` in `text`, starting at the UTF-16 index `unit`. */
type Find = (text: string, part: string, unit: number) => number;
const forwards: Find = (text, part, unit) => text.indexOf(part, unit);
const backwards: Find = (text, part, unit) => text.lastIndexOf(part, unit);

function indexFrom(find: Find, [text, part, offset]: readonly [string, string, bigint]): Value {
  if (offset < 0n) return createFailure(`index out of range: ${offset}`);
  const size = BigInt(textSize(text));
  if (part === '') return offset > size ? size : offset;
  return offset >= size ? -1n : toCodePointIndex(text, find(text, part, toCodeUnitIndex(text, offset)));
}

const indexFunction = (find: Find, whole: (text: string, part: string) => number): readonly Overload[] => [
  memberOverload({
    takes: [string, string],
    gives: types.int,
    cost: reading,
    run: ([text, part]) => toCodePointIndex(text, whole(text, part)),
  }),
  memberOverload({
    takes: [string, string, int],
    gives: types.int,
    cost: reading,
    run: (args) => indexFrom(find, args),
  }),
];

const test = (cost: CostModel, run: (text: string, part: string) => boolean): readonly Overload[] => [
  memberOverload({ takes: [string, string], gives: types.bool, cost, run: ([text, part]) => run(text, part) }),
];

function matches([text, pattern]: readonly [string, string], meter: Meter): Value {
  const ready = patternFor(pattern, text, meter);
  return 'message' in ready ? ready : ready.test(text);
}

/** Returns the first `limit` matches of a regular expression, or all matches if `limit` is negative. */
function findAll([text, pattern, limit]: readonly [string, string, bigint], meter: Meter): List | Failure {
  const ready = patternFor(pattern, text, meter);
  if ('message' in ready) return createFailure(`Illegal regex: ${ready.message}`);
  const found: string[] = [];
  const matcher = ready.matcher(text);
  const size = ready.programSize();
  meter.touchText(pattern.length);
  const readAheadMax = limit !== 1n && stopsNearMatch(pattern) ? size : Infinity;
  let lastEnd = -1;
  while ((limit < 0n || BigInt(found.length) < limit) && matcher.find()) {
    // The cost meter has already been charged for one pass over the string. A search can read beyond its match and the
    // next search reads that text again, so each further match is charged for the possible read-ahead.
    if (found.length > 0) meter.touchText(Math.min(text.length - matcher.start(), readAheadMax) * size);
    meter.touch(1);
    // As in Go, an empty match directly after another match is ignored.
    if (matcher.end() !== lastEnd) found.push(matcher.group() ?? '');
    lastEnd = matcher.end();
  }
  return createList(found);
}

const texts = types.list(types.string);

export const searchFunctions: Functions = new Map([
  ['contains', test(searching, (text, part) => text.includes(part))],
  ['startsWith', test(stringScanCost({ of: 1 }), (text, part) => text.startsWith(part))],
  ['endsWith', test(stringScanCost({ of: 1 }), (text, part) => text.endsWith(part))],
  [
    'matches',
    [globalOverload, memberOverload].map((declare) =>
      declare({ takes: [string, string], gives: types.bool, cost: matching, run: matches }),
    ),
  ],
  [
    'find',
    [
      memberOverload({
        takes: [string, string],
        gives: types.string,
        cost: finding,
        run([text, pattern], meter) {
          const found = findAll([text, pattern, 1n], meter);
          if (!hasKind(found, 'list')) return found;
          return found.size === 0 ? '' : found.at(0);
        },
      }),
    ],
  ],
  [
    'findAll',
    [
      memberOverload({
        takes: [string, string],
        gives: texts,
        cost: finding,
        run: ([text, pattern], meter) => findAll([text, pattern, -1n], meter),
      }),
      memberOverload({ takes: [string, string, int], gives: texts, cost: finding, run: findAll }),
    ],
  ],
  ['indexOf', indexFunction(forwards, (text, part) => text.indexOf(part))],
  ['lastIndexOf', indexFunction(backwards, (text, part) => text.lastIndexOf(part))],
]);
