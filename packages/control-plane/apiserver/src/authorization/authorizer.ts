/**
 * Authorizes requests. The authorization modes are consulted in order. The first mode that allows or denies a request
 * decides, and a request that no mode allows is forbidden. A stale cache never causes a rejection: before a
 * request is rejected, the modes that depend on stored objects wait for their caches to catch up and then decide again.
 * It may allow a request only until a revocation through another API server has reached it.
 */
import { type Kind, ingressUser } from '@flotilla/api';
import type { Attributes } from '../request/attributes.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import type { Revocations } from '../cache/revocations.ts';
import { type User, nodeNameOf } from '../request/user.ts';
import { roleKinds } from './role-index.ts';
import type { Rule } from './rules.ts';

export interface Decision {
  /** The outcome of the decision. `unknown` means that the authorization mode has no opinion. */
  readonly verdict: 'allowed' | 'denied' | 'unknown';
  /** A human-readable reason for the decision. May be empty. */
  readonly reason: string;
  /** The evaluation error, if any. */
  readonly problem?: string;
}

export interface UserRules {
  readonly rules: readonly Rule[];
  /** The reasons why the list of rules may be incomplete. */
  readonly problems: readonly string[];
}

export interface AuthorizationMode {
  /** The kinds that the mode's decisions depend on. */
  readonly kinds: readonly Kind[];
  decide(user: User, attributes: Attributes): Decision | Promise<Decision>;
  /**
   * Returns the rules that this mode grants to a user.
   * @param namespace the namespace to list rules for. Empty for cluster-wide rules only.
   */
  rulesFor(user: User, namespace: string): UserRules;
}

export interface Authorizer {
  /**
   * Decides whether a user may perform an action. Returns synchronously if the cached roles and bindings allow the
   * action.
   */
  allows(user: User, attributes: Attributes, signal?: AbortSignal): Decision | Promise<Decision>;
  /**
   * Returns all rules that apply to a user in a namespace. It first waits for the caches to catch up, so the result
   * includes all changes made before the call.
   */
  rulesFor(user: User, namespace: string, signal?: AbortSignal): Promise<UserRules>;
}

export interface AuthorizerOptions {
  readonly modes: readonly AuthorizationMode[];
  readonly objects: KnownObjects;
  readonly revocations: Revocations;
  /** Resolves when the default roles exist. */
  readonly ready: Promise<void>;
}

/** Members of this group bypass authorization, so that an operator can repair broken roles. */
export const mastersGroup = 'system:masters';

export const unknown: Decision = { verdict: 'unknown', reason: '' };
const allowed: Decision = { verdict: 'allowed', reason: '' };
const onlyTlsSecrets: Decision = { verdict: 'denied', reason: 'the ingress controller may read only TLS Secrets' };

/** No role can limit a user to one type of Secret, and whoever reads tokens can become an administrator. */
function exceedsTlsSecrets(attributes: Attributes): boolean {
  if (attributes.type !== 'resource' || attributes.resource !== 'secrets') return false;
  const { fieldSelector = [] } = attributes;
  return !fieldSelector.some(({ label, equal, value }) => label === 'type' && equal && value === 'kubernetes.io/tls');
}

export function createAuthorizer({ modes, objects, revocations, ready }: AuthorizerOptions): Authorizer {
  const storedKinds = [...new Set(modes.flatMap(({ kinds }) => kinds))];
  const haveObjects = modes.some(({ kinds }) => kinds.length > 0);
  const haveOthers = modes.some(({ kinds }) => kinds.length === 0);
  const renew = async (signal: AbortSignal): Promise<void> => {
    await ready;
    await objects.renew(storedKinds, signal);
  };

  const decide = (user: User, attributes: Attributes, signal: AbortSignal): Decision | Promise<Decision> => {
    const asked = haveOthers ? modes.map(answeredOnce) : modes;
    const first = firstDecision(asked, user, attributes);
    const orRenewed = async (decision: Decision): Promise<Decision> => {
      if (decision.verdict === 'allowed' || !haveObjects) return decision;
      await renew(signal);
      return firstDecision(asked, user, attributes);
    };
    if (first instanceof Promise) return first.then(orRenewed);
    return first.verdict === 'allowed' ? first : orRenewed(first);
  };

  return {
    allows(user, attributes, signal = new AbortController().signal) {
      if (user.groups.includes(mastersGroup)) return allowed;
      if (user.name === ingressUser && exceedsTlsSecrets(attributes)) return onlyTlsSecrets;
      const roles = revocations.pending('roles', signal, roleKinds);
      const graph =
        nodeNameOf(user) === undefined ? undefined : revocations.pending('credentials', signal, storedKinds);
      if (!roles && !graph) return decide(user, attributes, signal);
      return Promise.all([roles, graph]).then(() => decide(user, attributes, signal));
    },

    async rulesFor(user, namespace, signal = new AbortController().signal) {
      await renew(signal);
      const found = modes.map((mode) => mode.rulesFor(user, namespace));
      return { rules: found.flatMap(({ rules }) => rules), problems: found.flatMap(({ problems }) => problems) };
    },
  };
}

/**
 * Wraps a mode that depends on no stored objects so that it is consulted only once per request. Refreshing the caches
 * would not change its decision.
 */
function answeredOnce(mode: AuthorizationMode): AuthorizationMode {
  if (mode.kinds.length > 0) return mode;
  let decision: Decision | Promise<Decision> | undefined;
  return { ...mode, decide: (user, attributes) => (decision ??= mode.decide(user, attributes)) };
}

/**
 * Returns the decision of the first mode that allows or denies the request. If no mode has an opinion, returns
 * `unknown` with the combined reasons of all modes.
 */
function firstDecision(
  modes: readonly AuthorizationMode[],
  user: User,
  attributes: Attributes,
): Decision | Promise<Decision> {
  const undecided: Decision[] = [];
  for (const [index, mode] of modes.entries()) {
    const decision = mode.decide(user, attributes);
    if (decision instanceof Promise) {
      return decision.then(async (late) => {
        if (late.verdict !== 'unknown') return late;
        const rest = await firstDecision(modes.slice(index + 1), user, attributes);
        return rest.verdict === 'unknown' ? joined([...undecided, late, rest]) : rest;
      });
    }
    if (decision.verdict !== 'unknown') return decision;
    undecided.push(decision);
  }
  return joined(undecided);
}

function joined(decisions: readonly Decision[]): Decision {
  const reason = decisions.flatMap((one) => (one.reason === '' ? [] : [one.reason])).join('\n');
  const problems = decisions.flatMap(({ problem }) => problem ?? []);
  return { verdict: 'unknown', reason, ...(problems.length > 0 && { problem: problems.join(', ') }) };
}
