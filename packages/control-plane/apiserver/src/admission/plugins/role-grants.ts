/**
 * Prevents RBAC privilege escalation. To write a role, a user must already have all permissions in the role, or the
 * `escalate` verb on it. To bind a role, a user must have all permissions in the role, or the `bind` verb on it.
 * Kubernetes performs this check in its RBAC storage layer, not in an admission plugin.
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
  /** Returns all RBAC rules that apply to a user in a namespace. */
  readonly rulesFor: (user: User, namespace: string) => Promise<UserRules>;
}

const group = 'rbac.authorization.k8s.io';
const everything: readonly Rule[] = [
  { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
  { verbs: ['*'], nonResourceURLs: ['*'] },
];

/**
 * Maximum number of comparison steps for checking one role. That many steps take a few tenths of a second, and are
 * enough to compare 1,000 rules with 1,000 other rules.
 */
const stepsMax = 10_000_000;
/** Approximate maximum length, in characters, of the list of missing permissions in a rejection message. */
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

/**
 * Returns the object without the metadata that grants no permissions: owner references, finalizers, managed fields and
 * the resourceVersion.
 */
function withoutEnding({ metadata, ...content }: KubeObject): unknown {
  const { ownerReferences: _, finalizers: __, managedFields: ___, resourceVersion: ____, ...rest } = metadata;
  return { ...content, metadata: rest };
}

async function checkRole({ allows, rulesFor }: RoleRights, attributes: AdmissionAttributes): Promise<void> {
  const { user, operation, resource, namespace, name, object, current, isCreatedByUpdate } = attributes;
  // A rule with `resourceNames` applies only if the name is in the request's path, which is not the case for a POST.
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

/**
 * Checks that the user already has all of the `wanted` permissions.
 * @throws ApiError Forbidden, listing the missing permissions, if the user lacks any.
 */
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

/**
 * Returns the `wanted` rules that the user does not have, stopping once the list is too long for an error message.
 * @throws ApiError Forbidden if the rules take too many steps to compare.
 */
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
