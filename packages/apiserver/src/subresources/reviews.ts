/** Reviews ask who a user is and what it may do. The server's own authentication and authorization answer them. */
import {
  type KubeObject,
  type LocalSubjectAccessReview,
  type SelfSubjectAccessReview,
  type SelfSubjectRulesReview,
  type SubjectAccessReview,
  type SubjectRulesReviewStatus,
  type TokenReview,
  type UserInfo,
  badRequest,
  decodeBody,
} from '@flotilla/api';
import type { Attributes } from '../request/attributes.ts';
import type { Authenticator } from '../authentication/authenticator.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import type { User } from '../request/user.ts';
import type { RequestContext } from '../registry/request.ts';
import type { SubresourceHandler, SubresourceHandlers } from './dispatch.ts';

export interface ReviewOptions {
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
}

/** Handles a review: computes its status, and returns the rest of the object as it came. */
function answering<T extends KubeObject>(
  statusOf: (review: T, context: RequestContext, namespace: string) => unknown,
): SubresourceHandler {
  return {
    async create(target, body, context) {
      const { object, strictProblems } = decodeBody<KubeObject>(target.kind, body, context.fieldValidation);
      for (const problem of strictProblems) context.warn(problem);
      const answered = { ...object, status: await statusOf(object as T, context, target.namespace) };
      return answered;
    },
  };
}

type Question = SelfSubjectAccessReview['spec'];

/** @throws ApiError BadRequest unless it asks for one thing. */
function attributesOf({ resourceAttributes: asked, nonResourceAttributes: path }: Question): Attributes {
  if ((asked === undefined) === (path === undefined)) {
    throw badRequest('exactly one of nonResourceAttributes or resourceAttributes must be specified');
  }
  if (!asked) return { type: 'path', verb: path?.verb ?? '', path: path?.path ?? '' };
  const { verb = '', group = '', version = '', resource = '', subresource = '', namespace = '', name = '' } = asked;
  const fields = (asked.fieldSelector?.requirements ?? []).flatMap(({ key: label, operator, values = [] }) => {
    const [value, ...others] = values;
    if (value === undefined || others.length > 0 || !['In', 'NotIn'].includes(operator)) return [];
    return [{ label, equal: operator === 'In', value }];
  });
  const fieldSelector = fields.length > 0 && { fieldSelector: fields };
  return { type: 'resource', verb, group, version, resource, subresource, namespace, name, ...fieldSelector };
}

/** A user as reviews show it. */
function userInfo({ name: username, uid, groups, extra }: User): UserInfo {
  return { username, ...(uid !== undefined && { uid }), groups, ...(extra && { extra }) };
}

export function reviewHandlers({ authenticator, authorizer }: ReviewOptions): SubresourceHandlers {
  const access = async (
    user: User,
    question: Question,
    signal: AbortSignal,
  ): Promise<SubjectAccessReview['status']> => {
    const { verdict, reason, problem } = await authorizer.allows(user, attributesOf(question), signal);
    return {
      allowed: verdict === 'allowed',
      ...(verdict === 'denied' && { denied: true }),
      ...(reason !== '' && { reason }),
      ...(problem !== undefined && { evaluationError: problem }),
    };
  };

  const accessOf = ({ spec }: SubjectAccessReview, { signal }: RequestContext): Promise<unknown> => {
    const { user: name = '', groups = [], uid = '', extra } = spec;
    if (name === '' && groups.length === 0) throw badRequest('at least one of user or group must be specified');
    const user = { name, groups, ...(uid !== '' && { uid }), ...(extra && { extra }) };
    return access(user, spec, signal);
  };

  const localAccess = (
    review: LocalSubjectAccessReview,
    context: RequestContext,
    namespace: string,
  ): Promise<unknown> => {
    if (review.spec.resourceAttributes?.namespace !== namespace) {
      throw badRequest('spec.resourceAttributes.namespace must match the namespace of the request');
    }
    return accessOf(review, context);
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

  const tokenStatus = async ({ spec }: TokenReview, { signal }: RequestContext): Promise<TokenReview['status']> => {
    const { token, audiences = [] } = spec;
    if (token === '') throw badRequest('token is required for TokenReview in authentication');
    const asked = audiences.length > 0 ? audiences : authenticator.audiences;
    const verdict = await authenticator.review({ token, audiences: asked, signal });
    if (verdict.type === 'rejected') return { user: {}, error: verdict.why };
    return { authenticated: true, user: userInfo(verdict.user), audiences: verdict.audiences };
  };

  return {
    'selfsubjectreviews.authentication.k8s.io/': answering((_review, { user }) => ({ userInfo: userInfo(user) })),
    'tokenreviews.authentication.k8s.io/': answering(tokenStatus),
    'selfsubjectaccessreviews.authorization.k8s.io/': answering(({ spec }: SelfSubjectAccessReview, { user, signal }) =>
      access(user, spec, signal),
    ),
    'selfsubjectrulesreviews.authorization.k8s.io/': answering(rules),
    'subjectaccessreviews.authorization.k8s.io/': answering(accessOf),
    'localsubjectaccessreviews.authorization.k8s.io/': answering(localAccess),
  };
}
