/**
 * Kubernetes' CEL authorizer library, as in
 * `authorizer.group('apps').resource('deployments').check('create').allowed()`. Authorization is asynchronous, but CEL
 * evaluation is synchronous. So `check` throws if its decision is not known yet, and the caller obtains the decision
 * and evaluates the expression again.
 */
import {
  type CelType,
  type CostModel,
  type Functions,
  type Opaque,
  type Overload,
  type Parameter,
  type Range,
  constantCost,
  exactly,
  createFailure,
  listCost,
  memberOverload,
  nothing,
  objectCost,
  opaqueType,
  parameters,
  perCharacter,
  scaleRange,
  costSizeOf,
  sumRanges,
  types,
} from '@flotilla/cel';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';

const { string } = parameters;

/** An authorization check, for either a path or a resource. */
export interface AuthorizationCheck {
  /** The ServiceAccount whose permissions are checked. If it is undefined, the user who sent the request is checked. */
  readonly serviceAccount?: { readonly namespace: string; readonly name: string };
  readonly verb: string;
  readonly path?: string;
  readonly group?: string;
  readonly resource?: string;
  readonly subresource?: string;
  readonly namespace?: string;
  readonly name?: string;
  readonly fieldSelector?: string;
  readonly labelSelector?: string;
}

export interface Decision {
  readonly isAllowed: boolean;
  readonly reason: string;
  /** The authorizer's error message, or the empty string if there was no error. */
  readonly error: string;
}

/**
 * A function that looks up the decision for an authorization check.
 * @returns undefined if the decision is not known yet
 */
export type Answers = (question: AuthorizationCheck) => Decision | undefined;

/** Thrown by `check` if the decision is not known yet. */
export class PendingDecision extends Error {
  readonly question: AuthorizationCheck;
  constructor(question: AuthorizationCheck) {
    super('the decision for an authorization check is not available yet');
    this.question = question;
  }
}

/** An authorization check that an expression is still building, before it calls `check`. */
interface Draft {
  readonly answers: Answers;
  readonly question: Omit<AuthorizationCheck, 'verb'>;
}

const prefix = 'kubernetes.authorization';
const authorizer = opaqueType<Draft>(`${prefix}.Authorizer`);
const pathCheck = opaqueType<Draft>(`${prefix}.PathCheck`);
const groupCheck = opaqueType<Draft>(`${prefix}.GroupCheck`);
const resourceCheck = opaqueType<Draft>(`${prefix}.ResourceCheck`);
const decision = opaqueType<Decision>(`${prefix}.Decision`);

export const authorizerType = authorizer.type;
export const resourceCheckType = resourceCheck.type;

const draftOf = (type: typeof authorizer, draft: Draft): Opaque => type.make(draft, JSON.stringify(draft.question));

/** Returns the value of the CEL variable `authorizer`. */
export const authorizerValue = (answers: Answers): Opaque => draftOf(authorizer, { answers, question: {} });

/**
 * Returns the value of the CEL variable `authorizer.requestResource`, which is a check that is preset to the request's
 * resource.
 */
export const resourceCheckValue = (answers: Answers, question: Omit<AuthorizationCheck, 'verb'>): Opaque =>
  draftOf(resourceCheck, { answers, question });

type Part = Exclude<keyof AuthorizationCheck, 'serviceAccount' | 'verb'>;

/** Defines a CEL builder method that sets one attribute of an authorization check, such as `namespace`. */
function part(from: typeof authorizer, to: typeof authorizer, name: Part, cost: CostModel = constantCost(1)): Overload {
  return memberOverload({
    takes: [from, string],
    gives: to.type,
    cost,
    run([value, text]) {
      if ((name === 'path' || name === 'resource') && text.trim() === '')
        return createFailure(`${name} must not be empty`);
      const { answers, question } = from.contentOf(value);
      return draftOf(to, { answers, question: { ...question, [name]: text } });
    },
  });
}

function ask(from: typeof authorizer): Overload {
  return memberOverload({
    takes: [from, string],
    gives: decision.type,
    cost: constantCost(350_000),
    run([value, verb]) {
      const { answers, question } = from.contentOf(value);
      const asked: AuthorizationCheck = { ...question, verb };
      const answer = answers(asked);
      if (!answer) throw new PendingDecision(asked);
      return decision.make(answer, answer);
    },
  });
}

const answered = (gives: CelType, read: (answer: Decision) => boolean | string): readonly Overload[] => [
  memberOverload({ takes: [decision], gives, run: ([value]) => read(decision.contentOf(value)) }),
];

/**
 * Returns the CEL cost of parsing a selector string of the given length. Each requirement in the selector takes at
 * least two characters, and allocates a list and an object.
 */
function selectorCost(size: Range): Range {
  const requirements = scaleRange(scaleRange(size, 0.5), listCost + objectCost);
  return sumRanges(exactly(listCost), scaleRange(size, perCharacter), requirements);
}

const selecting: CostModel = {
  estimate: ([, text]) => ({ cost: selectorCost(text?.size ?? nothing) }),
  actual: ([, text = null]) => selectorCost(exactly(costSizeOf(text))).max,
};

const account: readonly [Parameter<Opaque>, Parameter<string>, Parameter<string>] = [authorizer, string, string];

export const authorizerFunctions: Functions = new Map([
  ['path', [part(authorizer, pathCheck, 'path')]],
  ['group', [part(authorizer, groupCheck, 'group')]],
  ['resource', [part(groupCheck, resourceCheck, 'resource')]],
  ['subresource', [part(resourceCheck, resourceCheck, 'subresource')]],
  ['namespace', [part(resourceCheck, resourceCheck, 'namespace')]],
  ['name', [part(resourceCheck, resourceCheck, 'name')]],
  ['fieldSelector', [part(resourceCheck, resourceCheck, 'fieldSelector', selecting)]],
  ['labelSelector', [part(resourceCheck, resourceCheck, 'labelSelector', selecting)]],
  [
    'serviceAccount',
    [
      memberOverload({
        takes: account,
        gives: authorizer.type,
        run([value, namespace, name]) {
          if (dnsSubdomainProblems(name).length > 0) return createFailure('Invalid service account name');
          if (dnsLabelProblems(namespace).length > 0) return createFailure('Invalid service account namespace');
          return draftOf(authorizer, {
            ...authorizer.contentOf(value),
            question: { serviceAccount: { namespace, name } },
          });
        },
      }),
    ],
  ],
  ['check', [ask(pathCheck), ask(resourceCheck)]],
  ['allowed', answered(types.bool, ({ isAllowed }) => isAllowed)],
  ['reason', answered(types.string, ({ reason }) => reason)],
  ['error', answered(types.string, ({ error }) => error)],
  ['errored', answered(types.bool, ({ error }) => error !== '')],
]);
