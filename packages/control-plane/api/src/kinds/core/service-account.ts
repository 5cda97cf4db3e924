/** Defines the ServiceAccount kind, the identity with which pods authenticate to the API server. */
import type { ServiceAccount } from '../../object.ts';
import { tokenRequestModel } from '../../request-bodies.ts';
import { loadModel } from '../../schema/model-of.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { hasAnnotation, applicableWarnings } from '../../validation/warnings.ts';

const enforceAnnotation = 'kubernetes.io/enforce-mountable-secrets';

/**
 * Reduces each reference in `secrets` to its name, because a ServiceAccount's Secrets are always in its own namespace.
 */
function withSecretNames(account: ServiceAccount): ServiceAccount {
  const { secrets } = account;
  return secrets ? { ...account, secrets: secrets.map(({ name }) => (name ? { name } : {})) } : account;
}

export const serviceAccounts = defineKind<ServiceAccount>({
  group: '',
  version: 'v1',
  kind: 'ServiceAccount',
  plural: 'serviceaccounts',
  shortNames: ['sa'],
  namespaced: true,
  model: loadModel('core/v1', 'ServiceAccount'),
  nameRule: dnsSubdomainProblems,
  subresources: [
    {
      name: 'token',
      responseKind: { group: 'authentication.k8s.io', version: 'v1', kind: 'TokenRequest' },
      verbs: ['create'],
      model: tokenRequestModel,
    },
  ],
  strategy: { deleteAnswer: 'object', prepareForCreate: withSecretNames, prepareForUpdate: withSecretNames },
  warnings: (account, old) =>
    applicableWarnings([
      hasAnnotation(account, enforceAnnotation) && !(old && hasAnnotation(old, enforceAnnotation)),
      `metadata.annotations[${enforceAnnotation}]: deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets`,
    ]),
});
