/** Compiles an expression to a program: parses, checks and plans it. */
import { type DeclaredSize, estimateCost } from './checker/estimate.ts';
import { callLimit, LimitExceeded, startMeter } from './cost/meter.ts';
import type { Range } from './cost/range.ts';
import { planExpression } from './interpreter/plan.ts';
import { PlanProblem } from './interpreter/step.ts';
import { issuesText } from './syntax/issue.ts';
import { parseExpression } from './syntax/parser.ts';
import { type Checked, checkExpression, type Scope } from './checker/check.ts';
import { literalIssues } from './checker/literals.ts';
import { type CelType, dyn } from './types/type.ts';
import { createFailure, type Value } from './values/value.ts';

/** Looks up a variable. @returns undefined if it is unbound. */
export type Variables = (name: string) => Value | undefined;

export interface Evaluated {
  readonly value: Value;
  /** The actual cost in Kubernetes' units, also if the evaluation failed. */
  readonly cost: number;
  /** The number of elements that the evaluation read. */
  readonly touched: number;
}

export interface Program {
  readonly source: string;
  readonly type: CelType;
  /** The variables that the expression refers to, including those of its comprehensions. */
  readonly variables: ReadonlySet<string>;
  /** The minimum and maximum cost, given the declared sizes of the variables. */
  estimate(size: DeclaredSize): Range;
  /**
   * Runs the program until it ends or exceeds the cost limit. Exceptions of library functions are passed on.
   * @param limit Default: Kubernetes' per-expression limit.
   */
  evaluate(variables: Variables, limit?: number): Evaluated;
}

export type Compiled = Program | { readonly problem: string };

export const isProgram = (compiled: Compiled): compiled is Program => 'evaluate' in compiled;

function variablesOf({ names, types }: Checked): ReadonlySet<string> {
  const found = new Set(names.values());
  for (const node of types.keys()) if (node.kind === 'identifier') found.add(node.name);
  return found;
}

/** @returns the program, or a problem with Kubernetes' error message. */
export function compileExpression(source: string, scope: Scope): Compiled {
  const { expression, issues } = parseExpression(source, scope);
  const compilation = (found: typeof issues): Compiled => ({
    problem: `compilation failed: ${issuesText(source, found)}`,
  });
  if (!expression) return compilation(issues);
  const checked = checkExpression(expression, scope);
  if ('issues' in checked) return compilation(checked.issues);
  const wrongLiterals = literalIssues(checked);
  if (wrongLiterals.length > 0) return compilation(wrongLiterals);
  try {
    const run = planExpression(checked);
    return {
      source,
      type: checked.types.get(expression) ?? dyn,
      variables: variablesOf(checked),
      estimate: (size) => estimateCost(checked, size),
      evaluate(variable, limit = callLimit) {
        const meter = startMeter(limit);
        try {
          const value = run({ variable, slots: [], meter });
          return { value, cost: meter.cost, touched: meter.touched };
        } catch (error) {
          if (error instanceof LimitExceeded)
            return { value: createFailure(error.message), cost: meter.cost, touched: meter.touched };
          throw error;
        }
      },
    };
  } catch (error) {
    if (error instanceof PlanProblem) return { problem: `program instantiation failed: ${error.message}` };
    throw error;
  }
}
