/** Plans calls of CEL functions and operators, turning each call into a closure that evaluates it. */
import { startMeter } from '../cost/meter.ts';
import { compilePattern } from '../functions/pattern.ts';
import { type Call, type Expression, operators } from '../syntax/expression.ts';
import { patternFunctions } from '../syntax/literal-patterns.ts';
import type { CheckedCall } from '../checker/check.ts';
import type { Overload } from '../functions/declaration.ts';
import { areValuesEqual } from '../functions/equality.ts';
import { listElements, type Failure, hasKind, noOverload, typeNameOf, type Value } from '../values/value.ts';
import { planIndex } from './path.ts';
import {
  constantStep,
  type Frame,
  type Locals,
  pathStep,
  type Planner,
  PlanProblem,
  stepResolver,
  type Run,
  type Step,
} from './step.ts';

/** The conversion functions that are evaluated once, at plan time, if their argument is a constant. */
const foldable = new Set(['bool', 'bytes', 'double', 'dyn', 'duration', 'int', 'string', 'timestamp', 'type', 'uint']);

/**
 * Plans `||` or `&&`. `ending` is the operand value that decides the result, even if the other operand fails: true for
 * `||` and false for `&&`.
 */
function planLogic(ending: boolean, [left, right]: readonly Run[]): Step {
  return {
    run(frame) {
      const first = left?.(frame) ?? noOverload;
      if (first === ending) return ending;
      const second = right?.(frame) ?? noOverload;
      if (second === ending) return ending;
      const odd = [first, second].find((value) => value !== !ending);
      if (odd === undefined) return !ending;
      return hasKind(odd, 'failure') ? odd : noOverload;
    },
  };
}

function planConditional([condition, isTrue, isFalse]: readonly Step[]): Step {
  if (!condition || !isTrue || !isFalse) return constantStep(noOverload);
  const [first, second] = [stepResolver(isTrue), stepResolver(isFalse)];
  return pathStep((frame) => {
    const value = condition.run(frame);
    if (typeof value !== 'boolean') return hasKind(value, 'failure') ? value : noOverload;
    return value ? first(frame) : second(frame);
  }, 0);
}

/** Plans `a.or(b)` or `a.orValue(b)`. `b` is evaluated only if the optional `a` is empty. */
function planAlternative(isValue: boolean, [left, right]: readonly Run[]): Step {
  return {
    run(frame) {
      const first = left?.(frame) ?? noOverload;
      if (hasKind(first, 'failure')) return first;
      if (!hasKind(first, 'optional')) return noOverload;
      if (first.value === undefined) return right?.(frame) ?? noOverload;
      return isValue ? first.value : first;
    },
  };
}

/**
 * Plans `x in [1, 2]` for a constant list. The membership test has no CEL cost, so only the evaluation of `x` is
 * charged.
 */
function planMembership(item: Run, items: readonly Value[]): Step {
  if (items.length === 0) return constantStep(false);
  return {
    run(frame) {
      const value = item(frame);
      return hasKind(value, 'failure') ? value : items.some((known) => areValuesEqual(value, known, frame.meter));
    },
  };
}

function mismatch(name: string, args: readonly Value[]): Failure {
  const isOperator = /^[_!@-]/u.test(name);
  return isOperator
    ? noOverload
    : { ...noOverload, message: `no such overload: ${name}(${args.map(typeNameOf).join(', ')})` };
}

function invoke(name: string, overloads: readonly Overload[], args: readonly Value[], frame: Frame): Value {
  for (const { call } of overloads) {
    const result = call(args, frame.meter);
    if (result !== undefined) return result;
  }
  return mismatch(name, args);
}

/**
 * Compiles a constant regular expression argument at plan time, so that an invalid pattern is a compile error.
 * @throws PlanProblem if the pattern is invalid
 */
function checkPattern(name: string, pattern: Value | undefined): void {
  if (!patternFunctions.includes(name) || typeof pattern !== 'string') return;
  const ready = compilePattern(pattern);
  if ('message' in ready) throw new PlanProblem(ready.message);
}

function planFunction({ name, overloads }: CheckedCall, steps: readonly Step[]): Step {
  checkPattern(name, steps[1]?.constant);
  const runs = steps.map(({ run }) => run);
  const step: Step = {
    run(frame) {
      const args: Value[] = [];
      let failed: Failure | undefined;
      for (const run of runs) {
        const value = run(frame);
        if (hasKind(value, 'failure')) failed ??= value;
        args.push(value);
      }
      return failed ?? invoke(name, overloads, args, frame);
    },
  };
  const isConstant = foldable.has(name) && steps.length === 1 && steps[0]?.constant !== undefined;
  if (!isConstant) return step;
  const value = step.run({ variable: () => undefined, slots: [], meter: startMeter() });
  if (hasKind(value, 'failure')) throw new PlanProblem(value.message);
  return constantStep(value);
}

function isPrimitive(value: Value): boolean {
  return value !== null && (typeof value !== 'object' || hasKind(value, 'uint'));
}

export function planCall(node: Call, planner: Planner, locals: Locals): Step {
  const plan = (part: Expression): Step => planner.plan(part, locals);
  const call = planner.checked.calls.get(node);
  const steps = (call?.args ?? node.args).map(plan);
  const runs = steps.map(({ run }) => run);
  const [first, second] = steps;
  switch (call?.name ?? node.name) {
    case operators.and:
      return planLogic(false, runs);
    case operators.or:
      return planLogic(true, runs);
    case operators.conditional:
      return planConditional(steps);
    case operators.notStrictlyFalse:
      return {
        run(frame) {
          const value = first?.run(frame);
          frame.meter.charge(1);
          return value !== false;
        },
      };
    case operators.index:
      return first && second ? planIndex(first, second, false) : constantStep(noOverload);
    case operators.optionalIndex:
    case operators.optionalSelect:
      return first && second ? planIndex(first, second, true) : constantStep(noOverload);
    case 'or':
      return planAlternative(false, runs);
    case 'orValue':
      return planAlternative(true, runs);
    default:
  }
  const items = call?.name === operators.in ? second?.constant : undefined;
  if (first && hasKind(items, 'list')) {
    const known = Array.from(listElements(items));
    if (known.every(isPrimitive)) return planMembership(first.run, known);
  }
  return call ? planFunction(call, steps) : constantStep(noOverload);
}
