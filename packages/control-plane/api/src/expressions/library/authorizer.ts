/**
 * The authorizer library: `authorizer.group('apps').resource('deployments').check('create').allowed()`. Authorization
 * is asynchronous, but evaluation is not. So a check without a decision throws; the caller obtains the decision and
 * evaluates the expression again.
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
export interface Question {
  /** Undefined for the requesting user. */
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
  /** Empty unless the authorizer failed. */
  readonly error: string;
}

/** @returns undefined if the decision is not known yet. */
export type Answers = (question: Question) => Decision | undefined;

/** Thrown by `check` if the decision is not known yet. */
export class PendingDecision extends Error {
  readonly question: Question;
  constructor(question: Question) {
    super('a question to the authorizer is open');
    this.question = question;
  }
}

/** A check that is still being built. */
interface Draft {
  readonly answers: Answers;
  readonly question: Omit<Question, 'verb'>;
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

/** The variable `authorizer`. */
export const authorizerValue = (answers: Answers): Opaque => draftOf(authorizer, { answers, question: {} });

/** The variable `authorizer.requestResource`: a check for the request's resource. */
export const resourceCheckValue = (answers: Answers, question: Omit<Question, 'verb'>): Opaque =>
  draftOf(resourceCheck, { answers, question });

type Part = Exclude<keyof Question, 'serviceAccount' | 'verb'>;

/** A builder method that sets one attribute of the check. */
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
      const asked: Question = { ...question, verb };
      const answer = answers(asked);
      if (!answer) throw new PendingDecision(asked);
      return decision.make(answer, answer);
    },
  });
}

const answered = (gives: CelType, read: (answer: Decision) => boolean | string): readonly Overload[] => [
  memberOverload({ takes: [decision], gives, run: ([value]) => read(decision.contentOf(value)) }),
];

/** Each requirement of a selector allocates a list and an object, and takes at least two characters. */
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
