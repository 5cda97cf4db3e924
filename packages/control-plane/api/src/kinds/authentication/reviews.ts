/**
 * Defines the SelfSubjectReview and TokenReview kinds, which identify a user. The API server responds to these reviews
 * and never stores them.
 */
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
