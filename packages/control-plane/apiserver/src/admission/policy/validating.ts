/**
 * The ValidatingAdmissionPolicy plugin. Each failed validation causes a rejection, a warning or an audit annotation,
 * depending on the `validationActions` of the policy's binding.
 */
import {
  ApiError,
  type KindRegistry,
  type KubeObject,
  type ValidatingAdmissionPolicy,
  type ValidatingAdmissionPolicyBinding,
  type Validation,
  statusCodes,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { type Budget, type Evaluation, OutOfBudget } from '../matching/expressions.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type Allows,
  type ClusterReader,
  admissionRejection,
} from '../plugin.ts';
import { type Invocation, findPolicyInvocations } from './invocations.ts';
import { evaluationOfPolicy, isWanted, policyBudget, compilePolicyPrograms } from './programs.ts';

type Judged = Invocation<ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding>;

/** A validation of a policy that an object failed. */
interface Objection {
  readonly message: string;
  readonly reason: string;
  /** The index of the failed validation in the policy's `validations`. */
  readonly index: number;
}

const kinds = { policies: validatingAdmissionPolicies, bindings: validatingAdmissionPolicyBindings };
const messageMaxBytes = 5 * 1024;

/**
 * Returns the message for a failed validation: the value of `messageExpression` if it is usable, otherwise `message`,
 * otherwise a default text that quotes the expression.
 */
async function messageFor(
  { expression, message = '', messageExpression = '' }: Validation,
  policy: ValidatingAdmissionPolicy,
  { evaluation, budget }: { readonly evaluation: Evaluation; readonly budget: Budget },
): Promise<string> {
  const programs = compilePolicyPrograms(policy);
  const written = message.trim() || `failed expression: ${expression.trim()}`;
  if (messageExpression.trim() === '') return written;
  try {
    const text = await evaluation.run(programs.of(messageExpression, programs.texts), budget);
    const isUsable = typeof text === 'string' && Buffer.byteLength(text.trim()) <= messageMaxBytes;
    return isUsable && !text.trim().includes('\n') ? text.trim() || written : written;
  } catch (error) {
    if (error instanceof OutOfBudget) throw new OutOfBudget(`failed messageExpression: ${error.message}`);
    return written;
  }
}

async function objectionsOf(policy: ValidatingAdmissionPolicy, evaluation: Evaluation): Promise<readonly Objection[]> {
  const { validations = [], failurePolicy } = policy.spec;
  const isStrict = failurePolicy !== 'Ignore';
  const budget = { left: policyBudget };
  const programs = compilePolicyPrograms(policy);
  const objections: Objection[] = [];
  for (const [index, validation] of validations.entries()) {
    try {
      if ((await evaluation.run(programs.of(validation.expression, programs.scope), budget)) === true) continue;
      const message = await messageFor(validation, policy, { evaluation, budget });
      objections.push({ message, reason: validation.reason ?? 'Invalid', index });
    } catch (error) {
      const failed = { message: errorMessageOf(error), reason: 'Invalid', index };
      if (error instanceof OutOfBudget) return isStrict ? [failed] : [];
      if (isStrict) objections.push(failed);
    }
  }
  return objections;
}

function denialOf({ policy, binding }: Judged, objection: Objection, attributes: AdmissionAttributes): ApiError {
  const by = binding ? ` with binding '${binding.metadata.name}'` : '';
  const message = `ValidatingAdmissionPolicy '${policy.metadata.name}'${by} denied request: ${objection.message}`;
  const { status } = admissionRejection(attributes, message);
  const codes: Readonly<Record<string, number>> = { Forbidden: 403, Unauthorized: 401, RequestEntityTooLarge: 413 };
  return new ApiError({
    ...status,
    reason: objection.reason,
    code: codes[objection.reason] ?? statusCodes.Invalid,
    details: { ...status.details, causes: [{ message }] },
  });
}

/**
 * Emits the warning and the audit annotation for a failed validation, if the binding's `validationActions` include
 * them.
 * @returns true if the request must be rejected.
 */
function isDenied(
  { policy, binding }: Judged,
  { message, index }: Objection,
  attributes: AdmissionAttributes,
): boolean {
  if (!binding) return true;
  const { validationActions, policyName } = binding.spec;
  const name = binding.metadata.name;
  if (validationActions.includes('Warn')) {
    const policyText = `ValidatingAdmissionPolicy '${policy.metadata.name}' with binding '${name}'`;
    attributes.warn(`Validation failed for ${policyText}: ${message}`);
  }
  if (validationActions.includes('Audit')) {
    const failure = { message, policy: policyName, binding: name, expressionIndex: index, validationActions };
    attributes.annotate('validation.policy.admission.k8s.io/validation_failure', JSON.stringify([failure]));
  }
  return validationActions.includes('Deny');
}

export function validatingPolicies(allows: Allows, registry: () => KindRegistry): AdmissionPlugin {
  const judge = async (
    invocation: Judged,
    param: KubeObject | undefined,
    where: { readonly attributes: AdmissionAttributes; readonly cluster: ClusterReader },
  ): Promise<readonly Objection[]> => {
    const { policy } = invocation;
    try {
      const evaluation = await evaluationOfPolicy(invocation, param, { ...where, allows });
      if (!(await isWanted(policy, evaluation))) return [];
      const objections = await objectionsOf(policy, evaluation);
      await publishAnnotations(policy, evaluation, where.attributes);
      return objections;
    } catch (error) {
      return policy.spec.failurePolicy === 'Ignore'
        ? []
        : [{ message: errorMessageOf(error), reason: 'Invalid', index: 0 }];
    }
  };

  return {
    name: 'ValidatingAdmissionPolicy',
    configuredBy: kinds.policies,
    seesOrders: true,
    async validate(attributes, cluster) {
      const denials: ApiError[] = [];
      for (const invocation of await findPolicyInvocations(kinds, attributes, { cluster, kinds: registry() })) {
        const { policy, params, problem } = invocation;
        if (problem !== undefined && policy.spec.failurePolicy !== 'Ignore') {
          denials.push(denialOf(invocation, { message: problem, reason: 'Invalid', index: 0 }, attributes));
        }
        for (const param of params) {
          for (const objection of await judge(invocation, param, { attributes, cluster })) {
            if (isDenied(invocation, objection, attributes)) denials.push(denialOf(invocation, objection, attributes));
          }
        }
      }
      if (denials[0]) throw denials[0];
    },
  };
}

const valueMaxLength = 10 * 1024;

/**
 * Computes a policy's audit annotations and adds them to the request, whether or not a validation failed.
 * @throws Error if an annotation cannot be computed and `failurePolicy` is not `Ignore`.
 */
async function publishAnnotations(
  policy: ValidatingAdmissionPolicy,
  evaluation: Evaluation,
  { annotate }: AdmissionAttributes,
): Promise<void> {
  const { auditAnnotations = [], failurePolicy } = policy.spec;
  const programs = compilePolicyPrograms(policy);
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
