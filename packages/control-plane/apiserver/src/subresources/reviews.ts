/**
 * The review APIs (TokenReview, SubjectAccessReview and related kinds), which report who a user is and what the user
 * may do. The results come from the API server's own authenticator and authorizer.
 */
import {
  type KubeObject,
  type LabelSelectorRequirement,
  type SelfSubjectAccessReview,
  type SelfSubjectRulesReview,
  type SubjectAccessReview,
  type SubjectRulesReviewStatus,
  type TokenReview,
  type UserInfo,
  type Target,
  accessReviewErrors,
  badRequest,
  decodeBody,
  invalidObject,
  parseLabelSelector,
  timestamp,
  withCreator,
  withDistinctOwners,
} from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';
import type { Authenticator } from '../authentication/authenticator.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import type { User } from '../request/user.ts';
import type { RequestContext } from '../registry/request.ts';
import type { SubresourceHandler, SubresourceHandlers } from './dispatch.ts';

export interface ReviewOptions {
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
}

/** The metadata fields that only the server sets on stored objects. They are stripped from a submitted review. */
const serverMetadata = new Set([
  'namespace',
  'uid',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
  'selfLink',
]);

/**
 * Returns the submitted review without its server-set metadata fields. A namespaced review gets the namespace from the
 * request URL.
 * @throws ApiError BadRequest if the review's namespace differs from the namespace in the URL
 */
function asReceived(review: KubeObject, { kind, namespace }: Target): KubeObject {
  const { metadata } = review;
  if (kind.namespaced && (metadata.namespace ?? namespace) !== namespace) {
    throw badRequest('the namespace of the provided object does not match the namespace sent on the request');
  }
  const kept = Object.fromEntries(Object.entries(metadata).filter(([name]) => !serverMetadata.has(name)));
  return { ...review, metadata: { ...kept, name: metadata.name, ...(kind.namespaced && { namespace }) } };
}

/**
 * Creates the handler for one kind of review. The handler responds with the review and the status that `statusOf`
 * computes.
 * @param restOf builds the fields of the response other than the status. Default: the submitted review is echoed.
 */
function answering<T extends KubeObject>(
  clock: Clock,
  statusOf: (review: T, context: RequestContext, target: Target) => unknown,
  restOf = (review: KubeObject): KubeObject => review,
): SubresourceHandler {
  return {
    async create(target, body, context, fieldManager) {
      const { object, strictProblems } = decodeBody<KubeObject>(target.kind, body, context.fieldValidation);
      for (const problem of strictProblems) context.warn(problem);
      const creator = { name: fieldManager, time: timestamp(clock.wallMs()) };
      const review = withCreator(target.kind, withDistinctOwners(asReceived(object, target), context), creator);
      const answered = { ...restOf(review), status: await statusOf(review as T, context, target) };
      return answered;
    },
  };
}

type AccessReviewSpec = SelfSubjectAccessReview['spec'];

/**
 * Returns true if the requirement is `In` or `NotIn` with exactly one value, the only form that a field selector can
 * express.
 */
function isComparison({ operator, values = [] }: LabelSelectorRequirement): boolean {
  return values.length === 1 && (operator === 'In' || operator === 'NotIn');
}

function isLabelSelector(text: string): boolean {
  try {
    parseLabelSelector(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns a message for each selector of an access review that cannot be fully parsed. Ignoring such a selector is
 * safe, because the review then checks for broader access.
 */
function selectorProblems({ resourceAttributes: asked }: AccessReviewSpec): readonly string[] {
  const { fieldSelector: fields = {}, labelSelector: labels = {} } = asked ?? {};
  const isLabelOperator = ({ operator }: LabelSelectorRequirement): boolean =>
    ['In', 'NotIn', 'Exists', 'DoesNotExist'].includes(operator);
  const problemsOf = (name: string, understood: readonly boolean[], isRawValid: boolean): readonly string[] => {
    if (isRawValid && !understood.includes(false)) return [];
    return [
      `spec.resourceAttributes.${name} ${understood.includes(true) ? 'partially ' : ''}ignored due to parse error`,
    ];
  };
  const areTerms = (fields.rawSelector ?? '').split(',').every((term) => term === '' || term.includes('='));
  return [
    ...problemsOf('fieldSelector', (fields.requirements ?? []).map(isComparison), areTerms),
    ...problemsOf(
      'labelSelector',
      (labels.requirements ?? []).map(isLabelOperator),
      isLabelSelector(labels.rawSelector ?? ''),
    ),
  ];
}

/**
 * Validates an access review.
 * @throws ApiError Invalid if the review fails validation
 */
function checkAccessReview(review: SubjectAccessReview, { kind }: Target): void {
  const errors = accessReviewErrors(review, kind);
  if (errors.length > 0) throw invalidObject(kind, '', errors);
}

function attributesOf({ resourceAttributes: asked, nonResourceAttributes: path }: AccessReviewSpec): Attributes {
  if (!asked) return { type: 'path', verb: path?.verb ?? '', path: path?.path ?? '' };
  const { verb = '', group = '', version = '', resource = '', subresource = '', namespace = '', name = '' } = asked;
  const fields = (asked.fieldSelector?.requirements ?? [])
    .filter(isComparison)
    .map(({ key: label, operator, values: [value = ''] = [] }) => ({ label, equal: operator === 'In', value }));
  const fieldSelector = fields.length > 0 && { fieldSelector: fields };
  return { type: 'resource', verb, group, version, resource, subresource, namespace, name, ...fieldSelector };
}

/** Converts a user to the `UserInfo` form that review responses contain. */
function userInfo({ name: username, uid, groups, extra }: User): UserInfo {
  return { ...(username !== '' && { username }), ...(uid !== undefined && { uid }), groups, ...(extra && { extra }) };
}

export function reviewHandlers({ authenticator, authorizer, clock }: ReviewOptions): SubresourceHandlers {
  const access = async (
    user: User,
    question: AccessReviewSpec,
    signal: AbortSignal,
  ): Promise<SubjectAccessReview['status']> => {
    const { verdict, reason, problem } = await authorizer.allows(user, attributesOf(question), signal);
    const problems = [...(problem === undefined ? [] : [problem]), ...selectorProblems(question)];
    return {
      allowed: verdict === 'allowed',
      ...(verdict === 'denied' && { denied: true }),
      ...(reason !== '' && { reason }),
      ...(problems.length > 0 && { evaluationError: problems.join('; ') }),
    };
  };

  const accessOf = (review: SubjectAccessReview, { signal }: RequestContext, target: Target): Promise<unknown> => {
    checkAccessReview(review, target);
    const { user: name = '', groups = [], uid = '', extra } = review.spec;
    const user = { name, groups, ...(uid !== '' && { uid }), ...(extra && { extra }) };
    return access(user, review.spec, signal);
  };

  const ownAccess = (review: SelfSubjectAccessReview, { user, signal }: RequestContext, target: Target) => {
    checkAccessReview(review, target);
    return access(user, review.spec, signal);
  };

  const rules = async (
    { spec }: SelfSubjectRulesReview,
    { user, signal }: RequestContext,
  ): Promise<SubjectRulesReviewStatus> => {
    const { namespace = '' } = spec;
    if (namespace === '') throw badRequest('no namespace on request');
    const found = await authorizer.rulesFor(user, namespace, signal);
    return {
      resourceRules: found.rules.filter(({ resources = [] }) => resources.length > 0),
      nonResourceRules: found.rules.filter(({ nonResourceURLs = [] }) => nonResourceURLs.length > 0),
      incomplete: found.problems.length > 0,
      ...(found.problems.length > 0 && { evaluationError: found.problems.join(', ') }),
    };
  };

  const tokenStatus = async (
    { spec, status }: TokenReview,
    { signal }: RequestContext,
  ): Promise<TokenReview['status']> => {
    const { token, audiences = [] } = spec;
    if (token === '') throw badRequest('token is required for TokenReview in authentication');
    const asked = audiences.length > 0 ? audiences : authenticator.audiences;
    const verdict = await authenticator.review({ token, audiences: asked, signal });
    // As in Kubernetes, any status fields that the client sent and that authentication does not set are echoed in the
    // response.
    if (verdict.type === 'rejected') return { user: {}, ...status, authenticated: undefined, error: verdict.why };
    return { ...status, authenticated: true, user: userInfo(verdict.user), audiences: verdict.audiences };
  };

  return {
    'selfsubjectreviews.authentication.k8s.io/': answering(
      clock,
      (_review, { user }) => ({ userInfo: userInfo(user) }),
      (review) => ({ ...review, metadata: { name: '', creationTimestamp: timestamp(clock.wallMs()) } }),
    ),
    'tokenreviews.authentication.k8s.io/': answering(clock, tokenStatus),
    'selfsubjectaccessreviews.authorization.k8s.io/': answering(clock, ownAccess),
    'selfsubjectrulesreviews.authorization.k8s.io/': answering(clock, rules, (review) => ({
      ...review,
      metadata: { name: '' },
      spec: {},
    })),
    'subjectaccessreviews.authorization.k8s.io/': answering(clock, accessOf),
    'localsubjectaccessreviews.authorization.k8s.io/': answering(clock, accessOf),
  };
}
