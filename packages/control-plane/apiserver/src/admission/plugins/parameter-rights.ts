/**
 * Requires the writer of an admission policy or policy binding to have read permission on its parameters. A policy
 * reads its parameters with the API server's permissions, and could reveal them in a message. Kubernetes checks this in
 * its registry strategies rather than in a plugin.
 */
import {
  type KindRegistry,
  type KubeObject,
  deepEqual,
  mutatingAdmissionPolicies,
  validatingAdmissionPolicies,
} from '@flotilla/api';
import { type AdmissionPlugin, type Allows, type ClusterReader, admissionRejection } from '../plugin.ts';
import type { Binding, Policy } from '../policy/invocations.ts';

/** Returns the fields of a policy or binding that select its parameters. */
function choiceOf(object: KubeObject) {
  const { paramKind, paramRef, policyName } = (object as Policy & Binding).spec;
  return { paramKind, paramRef, policyName };
}

function policyOf({ kind, spec }: Binding, cluster: ClusterReader): Promise<Policy | undefined> {
  const name = spec.policyName ?? '';
  return kind.startsWith('Mutating')
    ? cluster.get(mutatingAdmissionPolicies, name)
    : cluster.get(validatingAdmissionPolicies, name);
}

export function parameterRights(allows: Allows, kinds: () => KindRegistry): AdmissionPlugin {
  return {
    name: 'ParameterRights',
    resources: ['mutating', 'validating']
      .flatMap((way) => [`${way}admissionpolicies`, `${way}admissionpolicybindings`])
      .map((plural) => `${plural}.admissionregistration.k8s.io`),
    async validate(attributes, cluster) {
      const { operation, object, current, user } = attributes;
      const choice = choiceOf(object);
      const { paramKind, paramRef } = choice;
      if (operation === 'DELETE' || !(paramKind ?? paramRef) || (current && deepEqual(choiceOf(current), choice)))
        return;
      const { apiVersion = '', kind = '' } =
        paramKind ?? (await policyOf(object as Binding, cluster))?.spec.paramKind ?? {};
      // An unknown parameter kind could later be defined as any resource, so permission on all resources is required.
      const { group = '*', plural: resource = '*' } = kinds().byType({ apiVersion, kind }) ?? {};
      const { namespace = '', name = '' } = paramRef ?? {};
      if (await allows(user, { verb: 'get', group, resource, namespace, name })) return;
      throw admissionRejection(
        attributes,
        `user ${JSON.stringify(user.name)} must have "get" permission on the parameters (${resource})`,
      );
    },
  };
}
