/** Evaluates `matchConditions`, the CEL expressions that decide whether a webhook or policy applies to a request. */
import type { MatchCondition } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { type Compiled, type Scope, compileExpression } from '@flotilla/cel';
import type { Evaluation } from './expressions.ts';

/** The total CEL cost budget for all match conditions of one webhook or policy. */
const costMax = 2_500_000;

const compiled = new WeakMap<MatchCondition, Compiled>();

function programOf(condition: MatchCondition, scope: Scope): Compiled {
  const known = compiled.get(condition) ?? compileExpression(condition.expression, scope);
  compiled.set(condition, known);
  return known;
}

/**
 * Returns true if all match conditions are true. Returns false if any condition is false, even if others fail with an
 * error.
 * @throws Error with the messages of the failed conditions, if some fail and none is false.
 */
export async function conditionsHold(
  conditions: readonly MatchCondition[],
  scope: Scope,
  evaluation: Evaluation,
): Promise<boolean> {
  const budget = { left: costMax };
  const problems: string[] = [];
  for (const condition of conditions) {
    try {
      if ((await evaluation.run(programOf(condition, scope), budget)) === false) return false;
    } catch (error) {
      problems.push(errorMessageOf(error));
    }
  }
  if (problems.length > 0) throw new Error(problems.length === 1 ? problems[0] : `[${problems.join(', ')}]`);
  return true;
}
