/** Compiles the expressions of each version of a policy once, and runs them with a request and its parameters. */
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

/** The highest cost of all expressions of a policy together, for one parameter. */
export const policyBudget = 10_000_000;

interface Programs extends PolicyScope {
  /** The program of an expression. */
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

/** The namespace of the request, as expressions see it. */
async function namespaceValue({ namespace, resource }: AdmissionAttributes, cluster: ClusterReader): Promise<Value> {
  const isNamespace = resource.group === '' && resource.resource === 'namespaces';
  const found = namespace === '' || isNamespace ? undefined : await cluster.get(namespaces, namespace);
  return found ? readNamespace(found) : null;
}

/** Runs the policy's expressions on the object as it is now. */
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

/** @throws Error with the text of a condition that fails. */
export function isWanted({ spec }: Policy, evaluation: Evaluation): Promise<boolean> {
  const scope = spec.paramKind ? conditionScopeWithParams : conditionScope;
  return conditionsHold(spec.matchConditions ?? [], scope, evaluation);
}
