/**
 * The types and helpers for the steps of a planned CEL expression. A step is a closure that runs in a frame and charges
 * the frame's cost meter the same way as Kubernetes.
 */
import type { Meter } from '../cost/meter.ts';
import type { Expression } from '../syntax/expression.ts';
import type { Checked } from '../checker/check.ts';
import type { Value } from '../values/value.ts';

export interface Frame {
  /** Returns the value of a variable, or undefined if the variable is unbound. */
  readonly variable: (name: string) => Value | undefined;
  /** The values of comprehension variables. The planner assigns each variable a slot. */
  readonly slots: (Value | undefined)[];
  readonly meter: Meter;
}

export type Run = (frame: Frame) => Value;

export interface Step {
  readonly run: Run;
  /**
   * Evaluates the step like `run`, but without charging the one cost unit that `run` adds at the end. cel-go charges
   * that unit when an attribute (a variable, field selection or index operation) is used as an operand, but not when it
   * is used as an index or as a branch of a ternary.
   */
  readonly resolve?: Run;
  /** The step's value, if it is known at plan time. Evaluating a constant costs nothing. */
  readonly constant?: Value;
}

interface Local {
  readonly slot: number;
  /** Computes the variable's initial value the first time that the variable is read. */
  readonly initial?: Run;
}

/** The variables of the enclosing comprehensions. */
export type Locals = ReadonlyMap<string, Local>;

export interface Planner {
  readonly checked: Checked;
  newSlot(): number;
  plan(node: Expression, locals: Locals): Step;
}

/** Thrown when constant folding fails while an expression is being planned. */
export class PlanProblem extends Error {}

export function constantStep(value: Value): Step {
  return { run: () => value, constant: value };
}

/**
 * Creates a step for a variable, field selection or index operation.
 * @param cost the extra cost that is charged when the step is used as an operand
 */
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
