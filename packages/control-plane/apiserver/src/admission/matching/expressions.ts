/**
 * Evaluates the CEL expressions of admission for one request, and queries the authorizer when an expression needs an
 * authorization decision.
 */
import {
  type Decision,
  type Kind,
  type AuthorizationCheck,
  PendingDecision,
  authorizerValue,
  resourceCheckValue,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { type Compiled, type Program, type Value, isProgram, objectTouchesMax, readAny } from '@flotilla/cel';
import { type User, accountUser } from '../../request/user.ts';
import type { AdmissionAttributes, Allows } from '../plugin.ts';
import { admissionRequest } from './request.ts';

/** The remaining CEL cost budget, shared by a set of expressions for one request. */
export interface Budget {
  left: number;
}

/** Thrown when the cost budget is exhausted. It aborts all expressions that share the budget. */
export class OutOfBudget extends Error {
  constructor(text = 'validation failed due to running out of cost budget, no further validation rules will be run') {
    super(text);
  }
}

export interface Evaluation {
  /**
   * Evaluates an expression and deducts its cost from `budget`.
   * @throws OutOfBudget if the budget is exhausted, or Error if the expression fails for any other reason.
   */
  run(compiled: Compiled, budget: Budget): Promise<Value>;
}

interface EvaluationContext {
  /** The API version in which the expressions see the request's objects. */
  readonly kind: Kind;
  readonly allows: Allows;
  /** Extra values for the expressions, in addition to the standard ones such as `object` and `request`. */
  readonly values?: ReadonlyMap<string, Value>;
  /** Variables that are computed when an expression first uses them. */
  readonly variables?: ReadonlyMap<string, Compiled>;
}

async function decide(allows: Allows, user: User, question: AuthorizationCheck): Promise<Decision> {
  const { serviceAccount, verb, group = '', resource = '', subresource = '', namespace = '', name = '' } = question;
  const who = serviceAccount ? accountUser(serviceAccount, {}) : user;
  const path = question.path === undefined ? {} : { path: question.path };
  try {
    const isAllowed = await allows(who, { verb, group, resource, subresource, namespace, name, ...path });
    return { isAllowed, reason: '', error: '' };
  } catch (error) {
    return { isAllowed: false, reason: '', error: errorMessageOf(error) };
  }
}

function isFailure(value: Value): value is Extract<Value, { readonly kind: 'failure' }> {
  return typeof value === 'object' && value !== null && 'kind' in value && value.kind === 'failure';
}

async function valuesOf(
  attributes: AdmissionAttributes,
  kind: Kind,
  answers: (question: AuthorizationCheck) => Decision | undefined,
) {
  const { object, oldObject, ...request } = await admissionRequest(attributes, kind);
  const { resource, subresource, namespace, name } = attributes;
  const asked = { group: resource.group, resource: resource.resource, subresource, namespace, name };
  return [
    ['object', readAny(object)],
    ['oldObject', readAny(oldObject)],
    ['request', readAny(request)],
    ['namespaceObject', null],
    ['params', null],
    ['authorizer', authorizerValue(answers)],
    ['authorizer.requestResource', resourceCheckValue(answers, asked)],
  ] as const;
}

export async function prepareEvaluation(
  attributes: AdmissionAttributes,
  { kind, allows, values: own = new Map(), variables = new Map() }: EvaluationContext,
): Promise<Evaluation> {
  const answers = new Map<string, Decision>();
  const known = new Map<string, Value>([
    ...(await valuesOf(attributes, kind, (question) => answers.get(JSON.stringify(question)))),
    ...own,
  ]);

  let touchesLeft = objectTouchesMax;
  const evaluate = (program: Program, budget: Budget): Value => {
    // An earlier match condition may have exceeded the limit on the number of elements read. The remaining conditions
    // are still evaluated after such a failure, so check the limit first.
    if (touchesLeft < 0) throw new OutOfBudget();
    const { value, cost, touched } = program.evaluate((name) => valueOf(name, budget));
    budget.left -= cost;
    touchesLeft -= touched;
    if (budget.left < 0 || touchesLeft < 0) throw new OutOfBudget();
    return value;
  };
  const workOut = (name: string, variable: Compiled, budget: Budget): Value => {
    const called = `composited variable ${JSON.stringify(name.replace('variables.', ''))}`;
    const problem = (text: string): Value => ({ kind: 'failure', message: `${called} fails to ${text}` });
    if (!isProgram(variable)) return problem(`compile: ${variable.problem}`);
    const value = evaluate(variable, budget);
    return isFailure(value) ? problem(`evaluate: ${value.message}`) : value;
  };
  const valueOf = (name: string, budget: Budget): Value | undefined => {
    const variable = variables.get(name);
    if (name === 'variables') return allVariables(budget);
    if (known.has(name) || !variable) return known.get(name);
    const value = workOut(name, variable, budget);
    known.set(name, value);
    return value;
  };
  const allVariables = (budget: Budget): Value => ({
    kind: 'map',
    size: variables.size,
    get: (key) => (typeof key === 'string' ? valueOf(`variables.${key}`, budget) : undefined),
    keys: () => Array.from(variables.keys(), (name) => name.replace('variables.', '')),
  });

  return {
    async run(compiled, budget) {
      if (!isProgram(compiled)) throw new Error(`compilation error: ${compiled.problem}`);
      for (;;) {
        try {
          const value = evaluate(compiled, budget);
          if (!isFailure(value)) return value;
          throw new Error(`expression '${compiled.source}' resulted in error: ${value.message}`);
        } catch (error) {
          if (!(error instanceof PendingDecision)) throw error;
          answers.set(JSON.stringify(error.question), await decide(allows, attributes.user, error.question));
        }
      }
    },
  };
}
