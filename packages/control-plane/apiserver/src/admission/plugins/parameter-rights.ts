/**
 * A policy reads its parameters with the server's rights, and can show them in a message. So the writer of a policy or of a binding must
 * be allowed to read them. Kubernetes checks this in the strategies of these kinds, and has no plugin for it.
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

/** The fields of a policy or a binding that choose parameters. */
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
      // A kind that is not known yet could become any resource, so require the right to all.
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
