/**
 * Prevents privilege escalation. To write a role, a user needs all of its rules, or the verb `escalate` on it. To bind
 * a role, a user needs all of its rules, or the verb `bind` on it. Kubernetes checks this where it stores roles, and
 * has no plugin for it.
 */
import {
  type ClusterRole,
  type KubeObject,
  type RoleBinding,
  clusterRoles,
  deepEqual,
  notFound,
  roles,
} from '@flotilla/api';
import { type UserRules, mastersGroup } from '../../authorization/authorizer.ts';
import { type Rule, missingRules, quotedList, ruleTexts } from '../../authorization/rules.ts';
import type { User } from '../../request/user.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type Allows,
  type ClusterReader,
  admissionRejection,
} from '../plugin.ts';

export interface RoleRights {
  readonly allows: Allows;
  /** All that a user may do in a namespace. */
  readonly rulesFor: (user: User, namespace: string) => Promise<UserRules>;
}

const group = 'rbac.authorization.k8s.io';
const everything: readonly Rule[] = [
  { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
  { verbs: ['*'], nonResourceURLs: ['*'] },
];

/**
 * The most comparisons for one role. They take some tenths of a second, and are enough to compare 1,000 rules with
 * 1,000 others.
 */
const stepsMax = 10_000_000;
/** A rejection names missing actions until their text is about this long. */
const namedMaxLength = 50_000;

export function roleGrants(rights: RoleRights): AdmissionPlugin {
  return {
    name: 'RoleGrants',
    resources: ['clusterroles', 'roles', 'clusterrolebindings', 'rolebindings'].map((plural) => `${plural}.${group}`),
    async validate(attributes, cluster) {
      const { user, operation, object, current, resource } = attributes;
      if (operation === 'DELETE' || user.groups.includes(mastersGroup)) return;
      if (current && deepEqual(withoutEnding(object), withoutEnding(current))) return;
      if (resource.resource.endsWith('bindings')) await checkBinding(rights, attributes, cluster);
      else await checkRole(rights, attributes);
    },
  };
}

/** Leaves out owner references and finalizers. They only affect the object's deletion, and grant no rights. */
function withoutEnding({ metadata, ...content }: KubeObject): unknown {
  const { ownerReferences: _, finalizers: __, managedFields: ___, resourceVersion: ____, ...rest } = metadata;
  return { ...content, metadata: rest };
}

async function checkRole({ allows, rulesFor }: RoleRights, attributes: AdmissionAttributes): Promise<void> {
  const { user, operation, resource, namespace, name, object, current, isCreatedByUpdate } = attributes;
  // A right to one object name applies only if that name is in the request's path.
  const at = { namespace, name: operation === 'CREATE' && isCreatedByUpdate !== true ? '' : name };
  if (await allows(user, { verb: 'escalate', ...resource, ...at })) return;
  const own = await rulesFor(user, namespace);
  const gathers = (role: KubeObject | undefined): boolean =>
    ((role as ClusterRole | undefined)?.aggregationRule?.clusterRoleSelectors ?? []).length > 0;
  rejectMissing(attributes, own, (object as ClusterRole).rules ?? []);
  if ((gathers(object) || gathers(current)) && missingRules(own.rules, everything).next().done !== true) {
    throw admissionRejection(attributes, 'must have cluster-admin privileges to use the aggregationRule');
  }
}

async function checkBinding(
  { allows, rulesFor }: RoleRights,
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<void> {
  const { user, namespace, object } = attributes;
  const { kind, name } = (object as RoleBinding).roleRef;
  const resource = kind === 'Role' ? 'roles' : 'clusterroles';
  if (await allows(user, { verb: 'bind', group, resource, namespace, name })) return;
  const role = kind === 'Role' ? await cluster.get(roles, name, namespace) : await cluster.get(clusterRoles, name);
  if (!role) throw notFound({ group, resource }, name);
  rejectMissing(attributes, await rulesFor(user, namespace), role.rules ?? []);
}

/** @throws ApiError Forbidden, naming what the user lacks. */
function rejectMissing(attributes: AdmissionAttributes, own: UserRules, wanted: readonly Rule[]): void {
  const missing = firstMissing(attributes, own, wanted);
  if (missing.length === 0) return;
  const { name, groups } = attributes.user;
  const problems = own.problems.length === 0 ? '' : `; resolution errors: [${own.problems.join(', ')}]`;
  throw admissionRejection(
    attributes,
    `user ${JSON.stringify(name)} (groups=${quotedList(groups)}) is attempting to grant RBAC permissions not currently held:\n${ruleTexts(missing).join('\n')}${problems}`,
  );
}

/** @throws ApiError Forbidden for rules that take too long to compare. */
function firstMissing(attributes: AdmissionAttributes, own: UserRules, wanted: readonly Rule[]): readonly Rule[] {
  let [steps, length] = [0, 0];
  const spend = (more: number): void => {
    if ((steps += more) <= stepsMax) return;
    const remedy = 'shorten their lists, or ask for the verb escalate or bind';
    throw admissionRejection(
      attributes,
      `the rules name too many actions to compare with those currently held: ${remedy}`,
    );
  };
  const missing: Rule[] = [];
  for (const rule of missingRules(own.rules, wanted, spend)) {
    missing.push(rule);
    if ((length += JSON.stringify(rule).length) > namedMaxLength) break;
  }
  return missing;
}
