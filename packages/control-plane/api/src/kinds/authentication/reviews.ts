/** Reviews that identify a user. The server answers them and never stores them. */
import { defineKind } from '../../registration/define-kind.ts';
import type { SelfSubjectReview, TokenReview } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';

const shared = {
  group: 'authentication.k8s.io',
  version: 'v1',
  namespaced: false,
  nameRule: () => [],
  verbs: ['create'],
} as const;

export const selfSubjectReviews = defineKind<SelfSubjectReview>({
  ...shared,
  kind: 'SelfSubjectReview',
  plural: 'selfsubjectreviews',
  model: loadModel('authentication/v1', 'SelfSubjectReview'),
});

export const tokenReviews = defineKind<TokenReview>({
  ...shared,
  kind: 'TokenReview',
  plural: 'tokenreviews',
  model: loadModel('authentication/v1', 'TokenReview'),
});
