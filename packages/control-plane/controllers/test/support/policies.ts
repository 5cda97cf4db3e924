import type { ValidatingAdmissionPolicy, Validation } from '@flotilla/api';

type Spec = ValidatingAdmissionPolicy['spec'];

/** @param resources each as `group/version/plural`. */
export function matching(...resources: readonly string[]): Pick<Spec, 'matchConstraints'> {
  const resourceRules = resources.map((resource) => {
    const [group = '', version = '', ...plural] = resource.split('/');
    return { operations: ['CREATE'], apiGroups: [group], apiVersions: [version], resources: [plural.join('/')] };
  });
  return { matchConstraints: { resourceRules } };
}

/** The policy `policy`. It is for Deployments unless `spec` says otherwise. */
export function buildPolicy(validation: Validation, spec: Spec = {}): ValidatingAdmissionPolicy {
  return {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: 'ValidatingAdmissionPolicy',
    metadata: { name: 'policy' },
    spec: { ...matching('apps/v1/deployments'), validations: [validation], ...spec },
  };
}
