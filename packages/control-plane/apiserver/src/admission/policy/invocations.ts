/**
 * Finds the admission policies and bindings whose match rules select a request, and looks up their parameter objects.
 */
import {
  type admissionregistrationV1 as v1,
  type Kind,
  type KindRegistry,
  type KubeObject,
  matchesLabels,
  compileLabelSelector,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { matchedVersion } from '../matching/rules.ts';
import { inVersion } from '../matching/shown.ts';
import type { AdmissionAttributes, ClusterReader } from '../plugin.ts';

export interface Policy extends KubeObject {
  readonly spec: Pick<
    v1.MutatingAdmissionPolicySpec,
    'paramKind' | 'matchConstraints' | 'matchConditions' | 'variables' | 'failurePolicy'
  >;
}

export interface Binding extends KubeObject {
  readonly spec: v1.MutatingAdmissionPolicyBindingSpec;
}

export interface PolicyKinds<P extends Policy, B extends Binding> {
  readonly policies: Kind<P>;
  readonly bindings: Kind<B>;
}

/** A policy and binding that match a request. The policy is evaluated once for each parameter object. */
export interface Invocation<P extends Policy, B extends Binding> {
  readonly policy: P;
  /** The binding that matched. Undefined if the policy itself is misconfigured. */
  readonly binding?: B;
  /** The kind, in the API version to which the object is converted for the policy. */
  readonly kind: Kind;
  /** The parameter objects, as JSON. If the policy is evaluated without parameters, the list is `[undefined]`. */
  readonly params: readonly (KubeObject | undefined)[];
  /** The error message if the policy or its binding is misconfigured. */
  readonly problem?: string;
}

const everything: v1.NamedRuleWithOperations = {
  operations: ['*'],
  apiGroups: ['*'],
  apiVersions: ['*'],
  resources: ['*/*'],
};

function matchedBy(match: v1.MatchResources | undefined, attributes: AdmissionAttributes, cluster: ClusterReader) {
  if (!match) return Promise.resolve(attributes.kind);
  const { resourceRules = [], excludeResourceRules: excluded, ...more } = match;
  const rules = resourceRules.length === 0 ? [everything] : resourceRules;
  const { matchPolicy, namespaceSelector, objectSelector } = more;
  return matchedVersion({ rules, excluded, matchPolicy, namespaceSelector, objectSelector }, attributes, cluster);
}

/**
 * Returns the parameter objects that a binding's `paramRef` selects.
 * @throws Error if the reference's namespace does not fit the kind's scope, or if nothing is found and
 *   `parameterNotFoundAction` is `Deny`.
 */
async function paramsOf(
  kind: Kind,
  { name = '', namespace = '', selector, parameterNotFoundAction }: v1.ParamRef,
  { attributes, cluster }: { readonly attributes: AdmissionAttributes; readonly cluster: ClusterReader },
): Promise<readonly KubeObject[]> {
  if (!kind.namespaced && namespace !== '') {
    throw new Error('paramRef.namespace must not be provided for a cluster-scoped `paramKind`');
  }
  const from = kind.namespaced ? namespace || attributes.namespace : '';
  if (kind.namespaced && from === '') {
    throw new Error('cannot use namespaced paramRef in policy binding that matches cluster-scoped resources');
  }
  const named = name === '' ? undefined : await cluster.get(kind, name, from);
  const all = name === '' && selector ? await cluster.list(kind, from) : [];
  const requirements = compileLabelSelector(selector ?? {});
  const found = named ? [named] : all.filter(({ metadata }) => matchesLabels(requirements, metadata.labels));
  if (found.length === 0 && parameterNotFoundAction === 'Deny') {
    throw new Error('no params found for policy binding with `Deny` parameterNotFoundAction');
  }
  return Promise.all(found.map((object) => inVersion(kind, object)));
}

async function invoked<P extends Policy, B extends Binding>(
  { policy, binding, kind }: { readonly policy: P; readonly binding: B; readonly kind: Kind },
  paramKind: Kind | undefined,
  where: { readonly attributes: AdmissionAttributes; readonly cluster: ClusterReader },
): Promise<Invocation<P, B>> {
  const { paramRef } = binding.spec;
  if (!paramKind || !paramRef) return { policy, binding, kind, params: [undefined] };
  // A timeout must fail the request even if the policy ignores its own failures.
  await where.cluster.awaitParameters();
  try {
    return { policy, binding, kind, params: await paramsOf(paramKind, paramRef, where) };
  } catch (error) {
    return { policy, binding, kind, params: [], problem: `failed to configure binding: ${errorMessageOf(error)}` };
  }
}

const byName = (a: KubeObject, b: KubeObject): number => (a.metadata.name < b.metadata.name ? -1 : 1);

/** Returns the policies and bindings that match a request, sorted by policy name and then by binding name. */
export async function findPolicyInvocations<P extends Policy, B extends Binding>(
  { policies, bindings }: PolicyKinds<P, B>,
  attributes: AdmissionAttributes,
  { cluster, kinds }: { readonly cluster: ClusterReader; readonly kinds: KindRegistry },
): Promise<readonly Invocation<P, B>[]> {
  const invocations: Invocation<P, B>[] = [];
  const known = await cluster.list(policies);
  const bound = known.length === 0 ? [] : await cluster.list(bindings);
  for (const policy of known.toSorted(byName)) {
    const own = bound.filter(({ spec }) => spec.policyName === policy.metadata.name).toSorted(byName);
    if (own.length === 0) continue;
    const kind = await matchedBy(policy.spec.matchConstraints, attributes, cluster);
    if (!kind) continue;
    const { apiVersion = '', kind: paramName = '' } = policy.spec.paramKind ?? {};
    const paramKind = policy.spec.paramKind && kinds.byType({ apiVersion, kind: paramName });
    if (policy.spec.paramKind && !paramKind) {
      const missing = `failed to find resource referenced by paramKind: '${apiVersion}, Kind=${paramName}'`;
      invocations.push({ policy, kind, params: [], problem: `failed to configure policy: ${missing}` });
      continue;
    }
    for (const binding of own) {
      if (!(await matchedBy(binding.spec.matchResources, attributes, cluster))) continue;
      invocations.push(await invoked({ policy, binding, kind }, paramKind, { attributes, cluster }));
    }
  }
  return invocations;
}
