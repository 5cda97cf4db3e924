/** Plans CEL comprehensions over a list or a map, and bindings of a name to a value. */
import { growingList, settledList } from '../functions/concatenate.ts';
import { accumulatorName, type Fold } from '../syntax/expression.ts';
import { growingMap } from '../values/map.ts';
import {
  listElements,
  createFailure,
  hasKind,
  type List,
  typeNameOf,
  type Value,
  type ValueMap,
} from '../values/value.ts';
import type { Locals, Planner, Run, Step } from './step.ts';

/**
 * Yields the values of a comprehension's two iteration variables, one pair per iteration. The second value is null if
 * the comprehension has only one variable.
 */
function* iterationsOf(range: List | ValueMap, isPair: boolean): Generator<readonly [Value, Value]> {
  if (range.kind === 'map') {
    for (const key of range.keys()) yield [key, isPair ? (range.get(key) ?? null) : null];
    return;
  }
  let index = 0n;
  for (const element of listElements(range)) yield isPair ? [index++, element] : [element, null];
}

/**
 * Wraps a comprehension's initial value so that an empty list or map becomes a mutable accumulator. Mutation is safe
 * because nothing else reads the accumulator until the comprehension ends.
 */
function accumulation(initial: Run): Run {
  return (frame) => {
    const value = initial(frame);
    if (hasKind(value, 'list') && value.size === 0) return growingList();
    return hasKind(value, 'map') && value.size === 0 ? growingMap() : value;
  };
}

export function planFold(node: Fold, planner: Planner, locals: Locals): Step {
  const [gathered, first, second] = [planner.newSlot(), planner.newSlot(), planner.newSlot()];
  const range = planner.plan(node.range, locals).run;
  const start = planner.plan(node.initial, locals).run;
  const initial = node.accumulator === accumulatorName ? accumulation(start) : start;
  const outer: Locals = new Map([...locals, [node.accumulator, { slot: gathered, initial }]]);
  const isPair = node.second !== undefined;
  const inner: Locals = new Map([
    ...outer,
    [node.item, { slot: first }],
    ...(node.second === undefined ? [] : [[node.second, { slot: second }] as const]),
  ]);
  const condition = planner.plan(node.condition, inner).run;
  const step = planner.plan(node.step, inner).run;
  const result = planner.plan(node.result, outer).run;
  return {
    run(frame) {
      const items = range(frame);
      if (hasKind(items, 'failure')) return items;
      if (!hasKind(items, 'list') && !hasKind(items, 'map'))
        return createFailure(`got '${typeNameOf(items)}', expected iterable type`);
      const { slots } = frame;
      slots[gathered] = undefined;
      for (const iteration of iterationsOf(items, isPair)) {
        [slots[first], slots[second]] = iteration;
        if (condition(frame) === false) break;
        slots[gathered] = step(frame);
      }
      const value = result(frame);
      return hasKind(value, 'list') ? settledList(value) : value;
    },
  };
}
