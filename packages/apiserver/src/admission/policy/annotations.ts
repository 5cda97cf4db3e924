/** Computes a policy's audit annotations, whether or not the object breaks one of its rules. */
import type { ValidatingAdmissionPolicy } from '@flotilla/api';
import type { Evaluation } from '../matching/expressions.ts';
import type { AdmissionAttributes } from '../plugin.ts';
import { policyBudget, programsOf } from './programs.ts';

const valueMaxLength = 10 * 1024;

/** @throws Error when an annotation cannot be computed and the policy's failures may not be ignored. */
export async function publishAnnotations(
  policy: ValidatingAdmissionPolicy,
  evaluation: Evaluation,
  { annotate }: AdmissionAttributes,
): Promise<void> {
  const { auditAnnotations = [], failurePolicy } = policy.spec;
  const programs = programsOf(policy);
  const budget = { left: policyBudget };
  for (const { key, valueExpression } of auditAnnotations) {
    try {
      const value = await evaluation.run(programs.of(valueExpression, programs.scope), budget);
      const text = typeof value === 'string' ? value.trim() : '';
      if (text !== '') annotate(`${policy.metadata.name}/${key}`, text.slice(0, valueMaxLength));
    } catch (error) {
      if (failurePolicy !== 'Ignore') throw error;
    }
  }
}
