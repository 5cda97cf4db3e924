/** Compiles a CEL expression to an executable program by parsing, type-checking and planning it. */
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

/** Returns the value of a variable, or undefined if the variable is unbound. */
export type Variables = (name: string) => Value | undefined;

interface Evaluated {
  readonly value: Value;
  /** The actual cost of the evaluation, in Kubernetes' cost units. It is set even if the evaluation failed. */
  readonly cost: number;
  /** The number of elements that the evaluation read. */
  readonly touched: number;
}

export interface Program {
  readonly source: string;
  readonly type: CelType;
  /** The variables that the expression refers to, including those of its comprehensions. */
  readonly variables: ReadonlySet<string>;
  /** Estimates the minimum and maximum cost of an evaluation from the declared sizes of the variables. */
  estimate(size: DeclaredSize): Range;
  /**
   * Evaluates the program, and stops with a failure value if it exceeds the cost limit. Exceptions from library
   * functions are rethrown.
   * @param limit the cost limit. Default: Kubernetes' per-expression limit.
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

/** Compiles a CEL expression. Returns the program, or a problem with the same error message as in Kubernetes. */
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
            return {
              value: { ...createFailure(error.message), code: 'COST_LIMIT' },
              cost: meter.cost,
              touched: meter.touched,
            };
          throw error;
        }
      },
    };
  } catch (error) {
    if (error instanceof PlanProblem) return { problem: `program instantiation failed: ${error.message}` };
    throw error;
  }
}
