/** The steps of a planned expression: closures that run in a frame and charge its meter as Kubernetes does. */
import type { Meter } from '../cost/meter.ts';
import type { Expression } from '../syntax/expression.ts';
import type { Checked } from '../checker/check.ts';
import type { Value } from '../values/value.ts';

export interface Frame {
  /** @returns undefined for an unbound variable. */
  readonly variable: (name: string) => Value | undefined;
  /** The values of comprehension variables. The planner assigns each variable a slot. */
  readonly slots: (Value | undefined)[];
  readonly meter: Meter;
}

export type Run = (frame: Frame) => Value;

export interface Step {
  readonly run: Run;
  /**
   * Like `run` without the last unit of cost. cel-go charges that unit when an attribute is an operand, but not when it
   * is an index or a branch of a ternary.
   */
  readonly resolve?: Run;
  /** The value of a constant step. It costs nothing. */
  readonly constant?: Value;
}

interface Local {
  readonly slot: number;
  /** Computes the value lazily. */
  readonly initial?: Run;
}

/** The variables of the enclosing comprehensions. */
export type Locals = ReadonlyMap<string, Local>;

export interface Planner {
  readonly checked: Checked;
  newSlot(): number;
  plan(node: Expression, locals: Locals): Step;
}

/** Thrown when constant folding fails. */
export class PlanProblem extends Error {}

export function constantStep(value: Value): Step {
  return { run: () => value, constant: value };
}

/** @param cost of the path as an operand */
export function pathStep(resolve: Run, cost = 1): Step {
  return {
    resolve,
    run(frame) {
      const value = resolve(frame);
      frame.meter.charge(cost);
      return value;
    },
  };
}

export const stepResolver = ({ resolve, run }: Step): Run => resolve ?? run;
