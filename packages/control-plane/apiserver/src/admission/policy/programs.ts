/**
 * Compiles the CEL expressions of an admission policy, once for each version of the policy, and evaluates them against
 * a request and a parameter object.
 */
import {
  type KubeObject,
  type PolicyScope,
  conditionScope,
  conditionScopeWithParams,
  namespaces,
  policyScope,
  readNamespace,
} from '@flotilla/api';
import { type Compiled, type Scope, type Value, compileExpression, readAny } from '@flotilla/cel';
import { conditionsHold } from '../matching/conditions.ts';
import { type Evaluation, prepareEvaluation } from '../matching/expressions.ts';
import type { AdmissionAttributes, Allows, ClusterReader } from '../plugin.ts';
import type { Binding, Invocation, Policy } from './invocations.ts';

/** The CEL cost budget that all expressions of a policy share, for one parameter object. */
export const policyBudget = 10_000_000;

interface Programs extends PolicyScope {
  /** Returns the compiled program for an expression, compiling it on first use. */
  of(expression: string, scope: Scope): Compiled;
}

const known = new WeakMap<Policy, Programs>();

export function compilePolicyPrograms(policy: Policy): Programs {
  const before = known.get(policy);
  if (before) return before;
  const scope = policyScope(policy.spec);
  const compiled = new Map<Scope, Map<string, Compiled>>();
  const programs: Programs = {
    ...scope,
    of(expression, within) {
      const own = compiled.get(within) ?? new Map<string, Compiled>();
      compiled.set(within, own);
      const program = own.get(expression) ?? compileExpression(expression, within);
      own.set(expression, program);
      return program;
    },
  };
  known.set(policy, programs);
  return programs;
}

/** Returns the value of the CEL variable `namespaceObject`: the request's Namespace, or null if there is none. */
async function namespaceValue({ namespace, resource }: AdmissionAttributes, cluster: ClusterReader): Promise<Value> {
  const isNamespace = resource.group === '' && resource.resource === 'namespaces';
  const found = namespace === '' || isNamespace ? undefined : await cluster.get(namespaces, namespace);
  return found ? readNamespace(found) : null;
}

/**
 * Prepares the evaluation of a policy's expressions against the current state of the object and one parameter object.
 */
export async function evaluationOfPolicy(
  { policy, kind }: Pick<Invocation<Policy, Binding>, 'policy' | 'kind'>,
  param: KubeObject | undefined,
  {
    attributes,
    cluster,
    allows,
  }: {
    readonly attributes: AdmissionAttributes;
    readonly cluster: ClusterReader;
    readonly allows: Allows;
  },
): Promise<Evaluation> {
  const values = new Map<string, Value>([
    ['namespaceObject', await namespaceValue(attributes, cluster)],
    ['params', readAny(param)],
  ]);
  return prepareEvaluation(attributes, { kind, allows, values, variables: compilePolicyPrograms(policy).variables });
}

/**
 * Returns true if all `matchConditions` of the policy are true for the request.
 * @throws Error with the evaluation error if a condition cannot be evaluated.
 */
export function isWanted({ spec }: Policy, evaluation: Evaluation): Promise<boolean> {
  const scope = spec.paramKind ? conditionScopeWithParams : conditionScope;
  return conditionsHold(spec.matchConditions ?? [], scope, evaluation);
}
