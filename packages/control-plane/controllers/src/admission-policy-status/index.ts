/**
 * The controller that writes the status of ValidatingAdmissionPolicies. The status holds warnings about expressions
 * that fail type checking against the kinds that the policy matches. As in Kubernetes, each generation of a policy is
 * checked once, so a CRD that is created later does not change the warnings.
 */
import {
  builtinKinds,
  customKinds,
  customResourceDefinitions,
  definitionSource,
  isServed,
  typeWarnings,
  validatingAdmissionPolicies,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

export const admissionPolicyStatusController: ControllerDefinition = {
  name: 'validatingadmissionpolicy-status-controller',
  serviceAccount: 'validatingadmissionpolicy-status-controller',
  workers: 1,
  reads: [validatingAdmissionPolicies, customResourceDefinitions],
  register({ caches, client, enqueueOn }) {
    enqueueOn(validatingAdmissionPolicies, (policy) => [keyOf(policy)]);
    return async (name, signal) => {
      const policy = caches.of(validatingAdmissionPolicies).get(name);
      const observedGeneration = policy?.metadata.generation;
      if (!policy || policy.status?.observedGeneration === observedGeneration) return;
      const custom = caches
        .of(customResourceDefinitions)
        .list()
        .filter(isServed)
        .flatMap((definition) => customKinds(definitionSource(definition, () => definition)));
      const expressionWarnings = typeWarnings(policy.spec, [...builtinKinds.kinds, ...custom]);
      const typeChecking = expressionWarnings.length > 0 ? { expressionWarnings } : {};
      const status = { ...policy.status, observedGeneration, typeChecking };
      await unlessNotFound(
        client.resource(validatingAdmissionPolicies).updateStatus({ ...policy, status }, { signal }),
      );
    };
  },
};
