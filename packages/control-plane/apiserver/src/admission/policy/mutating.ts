/**
 * The MutatingAdmissionPolicy plugin runs policies that change an object with a JSON patch or an apply configuration.
 */
import {
  ApiError,
  applyJsonPatch,
  FailedTest,
  celValueToJson,
  type KindRegistry,
  type KubeObject,
  type MutatingAdmissionPolicy,
  type MutatingAdmissionPolicyBinding,
  mutatingAdmissionPolicies,
  mutatingAdmissionPolicyBindings,
  type Mutation,
  withFields,
} from '@flotilla/api';
import { assert, errorMessageOf } from '@flotilla/base';
import type { Evaluation } from '../matching/expressions.ts';
import { shownIn, withChange } from '../matching/shown.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type Allows,
  type ClusterReader,
  isDue,
  admissionRejection,
} from '../plugin.ts';
import { type Invocation, findPolicyInvocations } from './invocations.ts';
import { evaluationOfPolicy, isWanted, policyBudget, compilePolicyPrograms } from './programs.ts';

type Changing = Invocation<MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding>;

interface Where {
  readonly attributes: AdmissionAttributes;
  readonly cluster: ClusterReader;
  readonly allows: Allows;
}

const policyKinds = { policies: mutatingAdmissionPolicies, bindings: mutatingAdmissionPolicyBindings };

function patched(object: object, patch: unknown): unknown {
  try {
    return applyJsonPatch(object, patch);
  } catch (error) {
    // A failed `test` operation means that the patch does not apply to this object, so the object stays unchanged.
    if (error instanceof FailedTest) return object;
    throw error;
  }
}

/**
 * Applies one mutation of a policy and returns the changed object. The mutation sees the results of earlier mutations.
 */
async function changedBy(
  { patchType, jsonPatch, applyConfiguration }: Mutation,
  { policy, kind }: Changing,
  { evaluation, attributes }: { readonly evaluation: Evaluation; readonly attributes: AdmissionAttributes },
): Promise<KubeObject> {
  const programs = compilePolicyPrograms(policy);
  const { expression = '' } = (patchType === 'JSONPatch' ? jsonPatch : applyConfiguration) ?? {};
  const change = celValueToJson(await evaluation.run(programs.of(expression, programs.scope), { left: policyBudget }));
  const { type, object } = await shownIn(kind, attributes);
  assert(object !== null, 'a policy is asked to change an object that is being deleted');
  const changed = patchType === 'JSONPatch' ? patched(object, change) : withFields(type, object, change as object);
  return withChange(kind, attributes, changed);
}

function policyRejection({ policy, binding }: Changing, problem: string, attributes: AdmissionAttributes): ApiError {
  const by = binding ? ` with binding '${binding.metadata.name}'` : '';
  const message = `policy '${policy.metadata.name}'${by} denied request: ${problem}`;
  const { status } = admissionRejection(attributes, message);
  return new ApiError({ ...status, message, reason: 'Invalid', details: { ...status.details, causes: [{ message }] } });
}

/**
 * Applies all mutations of a policy, if its match conditions are true, and returns the changed object.
 * @throws ApiError if an expression or mutation fails and `failurePolicy` is not `Ignore`.
 */
async function changedByPolicy(invocation: Changing, param: KubeObject | undefined, where: Where): Promise<KubeObject> {
  const { mutations = [], failurePolicy } = invocation.policy.spec;
  let { object } = where.attributes;
  const evaluationNow = (): Promise<Evaluation> =>
    evaluationOfPolicy(invocation, param, { ...where, attributes: { ...where.attributes, object } });
  try {
    if (!(await isWanted(invocation.policy, await evaluationNow()))) return object;
    for (const mutation of mutations) {
      const attributes = { ...where.attributes, object };
      object = await changedBy(mutation, invocation, { evaluation: await evaluationNow(), attributes });
    }
  } catch (error) {
    if (failurePolicy !== 'Ignore') throw policyRejection(invocation, errorMessageOf(error), where.attributes);
  }
  return object;
}

export function mutatingPolicies(allows: Allows, registry: () => KindRegistry): AdmissionPlugin {
  return {
    name: 'MutatingAdmissionPolicy',
    configuredBy: policyKinds.policies,
    seesOrders: true,
    runsUserRules: true,
    async mutate(attributes, cluster) {
      let { object } = attributes;
      if (attributes.operation === 'DELETE') return object;
      for (const invocation of await findPolicyInvocations(policyKinds, attributes, { cluster, kinds: registry() })) {
        const { policy, binding, params, problem } = invocation;
        const { failurePolicy, reinvocationPolicy } = policy.spec;
        if (problem !== undefined && failurePolicy !== 'Ignore') throw policyRejection(invocation, problem, attributes);
        for (const param of params) {
          const present = { ...attributes, object };
          const of = [policy, binding, param].map(
            (one) => `${one?.metadata.namespace ?? ''}/${one?.metadata.name ?? ''}`,
          );
          const name = `policy ${of.join(' ')}`;
          if (!isDue(name, present)) continue;
          object = await changedByPolicy(invocation, param, { attributes: present, cluster, allows });
          if (reinvocationPolicy === 'IfNeeded') attributes.repeats?.left.set(name, object);
        }
      }
      return object;
    },
  };
}
