/**
 * Creates the authorization modes that `--authorization-mode` can select. They have the same names as in Kubernetes.
 */
import { pods } from '@flotilla/api';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { KindCaches } from '../cache/kind-caches.ts';
import type { Outside } from '../egress/outside.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import type { AuthorizationMode, Decision } from './authorizer.ts';
import { clusterRoles } from './bootstrap/cluster-roles.ts';
import { nodeMode } from './node.ts';
import { rbacMode } from './rbac.ts';
import { createRoleIndex } from './role-index.ts';
import { type AccessWebhookSettings, webhookMode } from './webhook.ts';

export const modeNames = ['Node', 'RBAC', 'Webhook', 'AlwaysAllow', 'AlwaysDeny'] as const;
export type ModeName = (typeof modeNames)[number];

/** One authorizer and its settings. */
export type AuthorizerChoice =
  | { readonly mode: Exclude<ModeName, 'Webhook'> }
  | { readonly mode: 'Webhook'; readonly webhook: AccessWebhookSettings };

interface Sources {
  readonly caches: KindCaches;
  readonly objects: KnownObjects;
  readonly outside: Outside;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

const everything = [
  { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
  { verbs: ['*'], nonResourceURLs: ['*'] },
];

function always(decision: Decision): AuthorizationMode {
  const rules = decision.verdict === 'allowed' ? everything : [];
  return { kinds: [], decide: () => decision, rulesFor: () => ({ rules, problems: [] }) };
}

const modes: Readonly<Record<Exclude<ModeName, 'Webhook'>, (sources: Sources) => AuthorizationMode>> = {
  Node({ caches, objects }) {
    const rules = clusterRoles.find(({ name }) => name === 'system:node')?.rules ?? [];
    return nodeMode({ pods: caches.of(pods.resource), objects, rules });
  },
  RBAC: ({ caches }) => rbacMode(createRoleIndex(caches)),
  AlwaysAllow: () => always({ verdict: 'allowed', reason: '' }),
  AlwaysDeny: () => always({ verdict: 'unknown', reason: 'Everything is forbidden.' }),
};

export function authorizationModes(
  choices: readonly AuthorizerChoice[],
  sources: Sources,
): readonly AuthorizationMode[] {
  return choices.map((choice) =>
    choice.mode === 'Webhook' ? webhookMode(choice.webhook, sources) : modes[choice.mode](sources),
  );
}

export function isModeName(word: string): word is ModeName {
  return modeNames.some((name) => name === word);
}
