/** Compiles the text of an expression to a program: parses, checks and plans it. */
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
import { failure, type Value } from './values/value.ts';

/** @returns undefined for a variable that has no value this time. */
export type Variables = (name: string) => Value | undefined;

export interface Evaluated {
  readonly value: Value;
  /** The cost in Kubernetes' units, also when the value is a failure. */
  readonly cost: number;
  /** The elements that the evaluation has read, as the meter counts them. */
  readonly touched: number;
}

export interface Program {
  readonly source: string;
  readonly type: CelType;
  /** The names of the variables that the expression uses, with those of its own macros. */
  readonly variables: ReadonlySet<string>;
  /** The lowest and the highest cost, if the variables are at most as large as declared. */
  estimate(size: DeclaredSize): Range;
  /**
   * Never takes longer than the limit allows. Throws `OpenQuestion` where the authorizer has no answer yet.
   * @param limit the highest cost of the evaluation. Default: Kubernetes' limit for one expression.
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

/** @returns a problem with the text that Kubernetes shows for it. */
export function compileExpression(source: string, scope: Scope): Compiled {
  const { expression, issues } = parseExpression(source);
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
            return { value: failure(error.message), cost: meter.cost, touched: meter.touched };
          throw error;
        }
      },
    };
  } catch (error) {
    if (error instanceof PlanProblem) return { problem: `program instantiation failed: ${error.message}` };
    throw error;
  }
}
