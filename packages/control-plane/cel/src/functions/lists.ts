/** The CEL list and set functions: those that Kubernetes defines, and the cel-go extensions that Kubernetes enables. */
import type { Meter } from '../cost/meter.ts';
import {
  comparingAll,
  comparingDistinct,
  comparingSets,
  type CostModel,
  listCreationCost,
  flattening,
  literalNumber,
  reading,
  sizeOfFirst,
} from '../cost/model.ts';
import { exactly, unbounded } from '../cost/range.ts';
import { mapInsert } from '../syntax/macros.ts';
import { type Functions, memberOverload, type Overload, type Parameter, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import { compareValues, areValuesEqual } from './equality.ts';
import { growingMap, isGrowingMap } from '../values/map.ts';
import { checkedInt as inRange, checkedUint as inUnsignedRange } from '../values/number.ts';
import { createDuration } from '../values/time.ts';
import {
  listElements,
  createFailure,
  type Failure,
  hasKind,
  type List,
  createList,
  noOverload,
  typeNameOf,
  type Value,
  type ValueMap,
} from '../values/value.ts';
import {
  any,
  double,
  duration,
  dyn,
  int,
  list,
  listParameter as listOfType,
  map,
  ordered,
  other,
  uint,
} from './parameters.ts';

/** Returns the minimum or maximum element of a list, or a failure if the list is empty. */
function extreme(name: 'min' | 'max', elements: List): Value {
  let found: Value | undefined;
  for (const element of listElements(elements)) {
    const sign = found === undefined ? 0 : compareValues(found, element);
    if (typeof sign !== 'number') return sign;
    if (found === undefined || sign === (name === 'min' ? 1 : -1)) found = element;
  }
  return found ?? createFailure(`${name} called on empty list`);
}

function isSorted(elements: List): Value {
  for (let index = 1; index < elements.size; index++) {
    const sign = compareValues(elements.at(index - 1), elements.at(index));
    if (typeof sign !== 'number') return sign;
    if (sign > 0) return false;
  }
  return true;
}

function summing<T extends Value>(item: Parameter<T>, zero: T, add: (a: T, b: T) => T | Failure): Overload {
  return memberOverload({
    takes: [listOfType(item)],
    gives: item.type,
    cost: reading,
    run([elements]) {
      let total = zero;
      for (const element of listElements(elements)) {
        if (!item.accepts(element)) return noOverload;
        const next = add(total, element);
        if (!item.accepts(next)) return next;
        total = next;
      }
      return total;
    },
  });
}

/** Declares one overload for each element type that can be ordered. */
const forOrdered = (declare: (item: Parameter) => Overload): readonly Overload[] => ordered.map(declare);

const extremes = (name: 'min' | 'max'): readonly Overload[] =>
  forOrdered((item) =>
    memberOverload({
      takes: [listOfType(item)],
      gives: item.type,
      cost: reading,
      run: ([elements]) => extreme(name, elements),
    }),
  );

function position(find: (isItem: (index: number) => boolean, size: number) => number): readonly Overload[] {
  return [
    memberOverload({
      takes: [list, any],
      gives: types.int,
      cost: reading,
      run: ([elements, item], meter) =>
        BigInt(find((index) => areValuesEqual(elements.at(index), item, meter), elements.size)),
    }),
  ];
}

function first(isItem: (index: number) => boolean, size: number): number {
  for (let index = 0; index < size; index++) if (isItem(index)) return index;
  return -1;
}

function last(isItem: (index: number) => boolean, size: number): number {
  for (let index = size - 1; index >= 0; index--) if (isItem(index)) return index;
  return -1;
}

function slice(elements: List, start: bigint, end: bigint): List | Failure {
  const wrong = (detail: string): Failure => createFailure(`cannot slice(${start}, ${end}), ${detail}`);
  if (start < 0n || end < 0n) return wrong('negative indexes not supported');
  if (start > end) return wrong('start index must be less than or equal to end index');
  if (end > BigInt(elements.size)) return wrong(`list is length ${elements.size}`);
  return createList(Array.from({ length: Number(end - start) }, (_, index) => elements.at(Number(start) + index)));
}

function flatten(elements: List, depth: bigint, meter: Meter): Value[] {
  meter.touch(elements.size);
  const flat: Value[] = [];
  for (const element of listElements(elements)) {
    if (depth === 0n || !hasKind(element, 'list')) flat.push(element);
    else for (const inner of flatten(element, depth - 1n, meter)) flat.push(inner);
  }
  return flat;
}

/** Sorts `elements` by the value at the same index in `keys`. */
function sortBy(elements: List, keys: List): Value {
  if (elements.size !== keys.size) return createFailure('lists of elements and keys differ in size');
  const names = new Set(Array.from(listElements(keys), typeNameOf));
  if (names.size > 1) return createFailure('list elements must have the same type');
  const pairs = Array.from(listElements(elements), (element, index) => [keys.at(index), element] as const);
  return createList(pairs.toSorted(([a], [b]) => Number(compareValues(a, b))).map(([, element]) => element));
}

function distinct(elements: List, meter: Meter): List {
  const kept: Value[] = [];
  for (const element of listElements(elements)) {
    meter.touch(kept.length);
    if (!kept.some((known) => areValuesEqual(element, known, meter))) kept.push(element);
  }
  return createList(kept);
}

/** Maximum size of a list that `lists.range` creates. A larger size is an error. */
const maxRange = 1_000_000n;

function range(size: bigint, meter: Meter): Value {
  if (size < 0n) return createFailure(`lists.range: size must be non-negative, got ${size}`);
  if (size > maxRange) return createFailure(`lists.range: size ${size} exceeds maximum allowed (${maxRange})`);
  meter.touch(Number(size));
  return createList(Array.from({ length: Number(size) }, (_, index) => BigInt(index)));
}

function containsAll(elements: List, wanted: List, meter: Meter): boolean {
  meter.touch(elements.size * wanted.size);
  const known = Array.from(listElements(elements));
  return Array.from(listElements(wanted)).every((item) =>
    known.some((element) => areValuesEqual(element, item, meter)),
  );
}

function setFunction(cost: CostModel, run: (a: List, b: List, meter: Meter) => boolean): readonly Overload[] {
  return [globalOverload({ takes: [list, list], gives: types.bool, cost, run: ([a, b], meter) => run(a, b, meter) })];
}

function insert(entries: ValueMap, pairs: Iterable<readonly [Value, Value]>): Value {
  const target = isGrowingMap(entries) ? entries : growingMap();
  for (const [key, value] of pairs) {
    const wrong = target.insert(key, value);
    if (wrong) return wrong;
  }
  return target;
}

function* pairsOf(entries: ValueMap): Generator<readonly [Value, Value]> {
  for (const key of entries.keys()) yield [key, entries.get(key) ?? null];
}

/**
 * The parameter of `flatten`, which is declared as a list of lists. At run time any list is accepted, and elements that
 * are not lists are kept unchanged.
 */
const nested: Parameter<List> = { ...list, type: types.list(list.type) };

const sliced = listCreationCost(([elements, start, end]) => {
  const size = literalNumber(end, elements?.size.max ?? unbounded) - literalNumber(start, 0);
  return exactly(Math.max(0, size));
});

export const listFunctions: Functions = new Map([
  [
    'isSorted',
    forOrdered((item) =>
      memberOverload({
        takes: [listOfType(item)],
        gives: types.bool,
        cost: reading,
        run: ([elements]) => isSorted(elements),
      }),
    ),
  ],
  [
    'sum',
    [
      summing(int, 0n, (a, b) => inRange(a + b)),
      summing(uint, { kind: 'uint', value: 0n }, (a, b) => inUnsignedRange(a.value + b.value)),
      summing(double, 0, (a, b) => a + b),
      summing(duration, { kind: 'duration', nanos: 0n }, (a, b) => createDuration(a.nanos + b.nanos)),
    ],
  ],
  ['min', extremes('min')],
  ['max', extremes('max')],
  ['indexOf', position(first)],
  ['lastIndexOf', position(last)],
  [
    'slice',
    [
      memberOverload({
        takes: [list, int, int],
        gives: list.type,
        cost: sliced,
        run: ([elements, start, end]) => slice(elements, start, end),
      }),
    ],
  ],
  [
    'flatten',
    [
      memberOverload({
        takes: [nested],
        gives: list.type,
        cost: flattening,
        run: ([elements], meter) => createList(flatten(elements, 1n, meter)),
      }),
      memberOverload({
        takes: [listOfType(dyn), int],
        gives: types.list(types.dyn),
        cost: flattening,
        run: ([elements, depth], meter) =>
          depth < 0n ? createFailure('level must be non-negative') : createList(flatten(elements, depth, meter)),
      }),
    ],
  ],
  [
    'sort',
    forOrdered((item) =>
      memberOverload({
        takes: [listOfType(item)],
        gives: types.list(item.type),
        cost: comparingAll(0),
        run: ([elements]) => sortBy(elements, elements),
      }),
    ),
  ],
  [
    '@sortByAssociatedKeys',
    forOrdered((key) =>
      memberOverload({
        takes: [list, listOfType(key)],
        gives: list.type,
        cost: comparingAll(1),
        run: ([elements, keys]) => sortBy(elements, keys),
      }),
    ),
  ],
  [
    'lists.range',
    [
      globalOverload({
        takes: [int],
        gives: types.list(types.int),
        cost: listCreationCost(([size]) => exactly(literalNumber(size, unbounded))),
        run: ([size], meter) => range(size, meter),
      }),
    ],
  ],
  [
    'reverse',
    [
      memberOverload({
        takes: [list],
        gives: list.type,
        cost: listCreationCost(sizeOfFirst),
        run: ([elements]) => createList(Array.from(listElements(elements)).toReversed()),
      }),
    ],
  ],
  [
    'distinct',
    [
      memberOverload({
        takes: [list],
        gives: list.type,
        cost: comparingDistinct,
        run: ([elements], meter) => distinct(elements, meter),
      }),
    ],
  ],
  ['sets.contains', setFunction(comparingSets(1), containsAll)],
  [
    'sets.equivalent',
    setFunction(comparingSets(2), (a, b, meter) => containsAll(a, b, meter) && containsAll(b, a, meter)),
  ],
  [
    'sets.intersects',
    setFunction(comparingSets(1), (a, b, meter) =>
      Array.from(listElements(a)).some((item) => containsAll(b, createList([item]), meter)),
    ),
  ],
  [
    mapInsert,
    [
      globalOverload({
        takes: [map, any, other],
        gives: map.type,
        run: ([entries, key, value]) => insert(entries, [[key, value]]),
      }),
      globalOverload({ takes: [map, map], gives: map.type, run: ([entries, more]) => insert(entries, pairsOf(more)) }),
    ],
  ],
]);
