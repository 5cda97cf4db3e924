/** Builds ValidatingAdmissionPolicy objects for tests. */
import type { ValidatingAdmissionPolicy, Validation } from '@flotilla/api';

type Spec = ValidatingAdmissionPolicy['spec'];

/**
 * Returns `matchConstraints` that match the creation of the given resources.
 * @param resources the resources, each in the form `group/version/plural`
 */
export function matching(...resources: readonly string[]): Pick<Spec, 'matchConstraints'> {
  const resourceRules = resources.map((resource) => {
    const [group = '', version = '', ...plural] = resource.split('/');
    return { operations: ['CREATE'], apiGroups: [group], apiVersions: [version], resources: [plural.join('/')] };
  });
  return { matchConstraints: { resourceRules } };
}

/**
 * Builds a ValidatingAdmissionPolicy named `policy` with one validation. It matches Deployments unless `spec` overrides
 * that.
 */
export function buildPolicy(validation: Validation, spec: Spec = {}): ValidatingAdmissionPolicy {
  return {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: 'ValidatingAdmissionPolicy',
    metadata: { name: 'policy' },
    spec: { ...matching('apps/v1/deployments'), validations: [validation], ...spec },
  };
}
