/**
 * Turns a type-checked CEL expression into closures that evaluate it. Constants are folded here, so errors in constant
 * expressions are reported at compile time.
 */
import { listCost, mapCost, objectCost } from '../cost/model.ts';
import type {
  Call,
  Element,
  Expression,
  Identifier,
  ListLiteral,
  MapLiteral,
  ObjectLiteral,
  Select,
} from '../syntax/expression.ts';
import type { Checked } from '../checker/check.ts';
import { createMap } from '../values/map.ts';
import { createFailure, hasKind, createList, type Value } from '../values/value.ts';
import { planCall } from './call.ts';
import { planFold } from './fold.ts';
import { planSelect } from './path.ts';
import { constantStep, type Frame, type Locals, pathStep, type Planner, type Run, type Step } from './step.ts';

/**
 * Evaluates an element of a list, map or object literal. Returns undefined for an optional element (`?x`) that is
 * empty.
 */
function readElement({ isOptional }: Element, run: Run, frame: Frame): Value | undefined {
  const value = run(frame);
  if (!isOptional || hasKind(value, 'failure')) return value;
  return hasKind(value, 'optional')
    ? value.value
    : createFailure('cannot initialize optional entry from non-optional value');
}

function planList({ elements }: ListLiteral, plan: (node: Expression) => Step): Step {
  const steps = elements.map((element) => ({ element, step: plan(element.value) }));
  const build: Run = (frame) => {
    const values: Value[] = [];
    for (const { element, step } of steps) {
      const value = readElement(element, step.run, frame);
      if (hasKind(value, 'failure')) return value;
      if (value !== undefined) values.push(value);
    }
    return createList(values);
  };
  const constants = steps.flatMap(({ element, step }) =>
    step.constant !== undefined && !element.isOptional ? [step.constant] : [],
  );
  return constants.length === elements.length ? constantStep(createList(constants)) : charged(build, listCost);
}

function charged(run: Run, cost: number): Step {
  return {
    run(frame) {
      const value = run(frame);
      frame.meter.charge(cost);
      return value;
    },
  };
}

function planMap({ entries }: MapLiteral, plan: (node: Expression) => Step): Step {
  const steps = entries.map((entry) => ({ entry, key: plan(entry.key), value: plan(entry.value) }));
  const constants = steps.flatMap(({ entry, key, value }) =>
    key.constant !== undefined && value.constant !== undefined && !entry.isOptional
      ? [[key.constant, value.constant] as const]
      : [],
  );
  if (constants.length === entries.length) return constantStep(createMap(constants));
  return charged((frame) => {
    const pairs: (readonly [Value, Value])[] = [];
    for (const step of steps) {
      const key = step.key.run(frame);
      if (hasKind(key, 'failure')) return key;
      const value = readElement(step.entry, step.value.run, frame);
      if (hasKind(value, 'failure')) return value;
      if (value !== undefined) pairs.push([key, value]);
    }
    return createMap(pairs);
  }, mapCost);
}

function planObject({ typeName, fields }: ObjectLiteral, plan: (node: Expression) => Step): Step {
  const steps = fields.map((field) => ({ field, run: plan(field.value).run }));
  return charged((frame) => {
    const made = new Map<string, Value>();
    for (const { field, run } of steps) {
      const value = readElement(field, run, frame);
      if (hasKind(value, 'failure')) return value;
      if (value !== undefined) made.set(field.name, value);
    }
    return { kind: 'made', typeName: typeName.replace(/^\./u, ''), fields: made };
  }, objectCost);
}

function planName(node: Identifier | Select, name: string, checked: Checked, locals: Locals): Step {
  const local = node.kind === 'identifier' && !checked.names.has(node) ? locals.get(name) : undefined;
  if (local) {
    const { slot, initial } = local;
    return pathStep((frame) => {
      const known = frame.slots[slot];
      if (known !== undefined) return known;
      const value = initial?.(frame) ?? null;
      frame.slots[slot] = value;
      return value;
    });
  }
  if (checked.types.get(node)?.kind === 'type') return constantStep({ kind: 'type', name });
  return pathStep((frame) => {
    const value = frame.variable(name);
    return value === undefined ? createFailure(`no such attribute(s): ${name}`) : value;
  });
}

/**
 * Turns a type-checked expression into a function that evaluates it.
 * @throws PlanProblem if constant folding fails
 */
export function planExpression(checked: Checked): Run {
  let slots = 0;
  const planner: Planner = {
    checked,
    newSlot: () => slots++,
    plan(node, locals) {
      const inner = (part: Expression): Step => planner.plan(part, locals);
      const name = checked.names.get(node) ?? (node.kind === 'identifier' ? node.name : undefined);
      if (name !== undefined && (node.kind === 'identifier' || node.kind === 'select')) {
        return planName(node, name, checked, locals);
      }
      switch (node.kind) {
        case 'literal':
          return constantStep(node.value);
        case 'select':
          return planSelect(node, inner(node.operand));
        case 'list':
          return planList(node, inner);
        case 'map':
          return planMap(node, inner);
        case 'object':
          return planObject(node, inner);
        case 'fold':
          return planFold(node, planner, locals);
        default:
          return planCall(node as Call, planner, locals);
      }
    },
  };
  return planner.plan(checked.expression, new Map()).run;
}
