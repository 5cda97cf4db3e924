/** ServiceAccounts: identities of pods towards the API. */
import type { ServiceAccount } from '../../object.ts';
import { tokenRequestModel } from '../../request-bodies.ts';
import { modelOf } from '../../schema/model-of.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

export const serviceAccounts = defineKind<ServiceAccount>({
  group: '',
  version: 'v1',
  kind: 'ServiceAccount',
  plural: 'serviceaccounts',
  shortNames: ['sa'],
  namespaced: true,
  model: modelOf('core/v1', 'ServiceAccount'),
  nameRule: dnsSubdomainProblems,
  subresources: [
    {
      name: 'token',
      responseKind: { group: 'authentication.k8s.io', version: 'v1', kind: 'TokenRequest' },
      verbs: ['create'],
      model: tokenRequestModel,
    },
  ],
  strategy: { deleteAnswer: 'object' },
});
