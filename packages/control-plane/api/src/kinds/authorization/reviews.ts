/**
 * Defines the review kinds that check a user's permissions, such as SubjectAccessReview. The API server responds to
 * these reviews and never stores them.
 */
import { defineKind } from '../../registration/define-kind.ts';
import type {
  LocalSubjectAccessReview,
  SelfSubjectAccessReview,
  SelfSubjectRulesReview,
  SubjectAccessReview,
} from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';

const shared = {
  group: 'authorization.k8s.io',
  version: 'v1',
  namespaced: false,
  nameRule: () => [],
  verbs: ['create'],
} as const;

export const selfSubjectAccessReviews = defineKind<SelfSubjectAccessReview>({
  ...shared,
  kind: 'SelfSubjectAccessReview',
  plural: 'selfsubjectaccessreviews',
  model: loadModel('authorization/v1', 'SelfSubjectAccessReview'),
});

export const selfSubjectRulesReviews = defineKind<SelfSubjectRulesReview>({
  ...shared,
  kind: 'SelfSubjectRulesReview',
  plural: 'selfsubjectrulesreviews',
  model: loadModel('authorization/v1', 'SelfSubjectRulesReview'),
});

export const subjectAccessReviews = defineKind<SubjectAccessReview>({
  ...shared,
  kind: 'SubjectAccessReview',
  plural: 'subjectaccessreviews',
  model: loadModel('authorization/v1', 'SubjectAccessReview'),
});

export const localSubjectAccessReviews = defineKind<LocalSubjectAccessReview>({
  ...shared,
  kind: 'LocalSubjectAccessReview',
  plural: 'localsubjectaccessreviews',
  namespaced: true,
  model: loadModel('authorization/v1', 'LocalSubjectAccessReview'),
});
