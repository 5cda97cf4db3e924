/** The parts of a planned expression: functions that run in a frame, and charge its meter as Kubernetes counts. */
import type { Meter } from '../cost/meter.ts';
import type { Expression } from '../syntax/expression.ts';
import type { Checked } from '../checker/check.ts';
import type { Value } from '../values/value.ts';

export interface Frame {
  /** @returns undefined for a variable that has no value this time. */
  readonly variable: (name: string) => Value | undefined;
  /** The values of the macros' variables; the plan gives each variable its index. */
  readonly slots: (Value | undefined)[];
  readonly meter: Meter;
}

export type Run = (frame: Frame) => Value;

export interface Step {
  readonly run: Run;
  /**
   * The same without the last unit of cost, for a path of names: cel-go charges that unit where the path is an operand of its own, and
   * not where it is an index or a branch of a ternary.
   */
  readonly resolve?: Run;
  /** The value of a step that is the same in every frame. It costs nothing. */
  readonly constant?: Value;
}

interface Local {
  readonly slot: number;
  /** Computes the value at its first use. */
  readonly initial?: Run;
}

/** The variables of the macros around an expression. */
export type Locals = ReadonlyMap<string, Local>;

export interface Planner {
  readonly checked: Checked;
  newSlot(): number;
  plan(node: Expression, locals: Locals): Step;
}

/** Thrown when the evaluation of a constant part of an expression fails. */
export class PlanProblem extends Error {}

export function constantStep(value: Value): Step {
  return { run: () => value, constant: value };
}

/** @param cost of the path as an operand of its own */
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

export const resolveOf = ({ resolve, run }: Step): Run => resolve ?? run;
