/**
 * Reconciles the default RBAC roles and bindings. Missing objects are created, and removed rules and subjects are
 * restored. Rules and subjects that users added are kept, and an object with the annotation `autoupdate: "false"` is
 * not changed. Several API servers may reconcile concurrently.
 */
import {
  type ClusterRole,
  type Kind,
  type KubeObject,
  type rbacV1,
  clusterRoleBindings,
  clusterRoles,
  deepEqual,
  isReason,
  roleBindings,
  roles,
} from '@flotilla/api';
import { type Creating, createTogether } from '../registry/create-together.ts';
import { buildCreateWrite, buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import { roleKinds } from '../authorization/role-index.ts';
import { missingRules } from '../authorization/rules.ts';
import { type BindingRow, clusterBindings, namespaceBindings } from '../authorization/bootstrap/bindings.ts';
import { clusterRoles as clusterRoleRows, namespaceRoles, ownRoles } from '../authorization/bootstrap/cluster-roles.ts';
import { controllerRoles } from '../authorization/bootstrap/controller-roles.ts';
import type { RoleRow } from '../authorization/bootstrap/role-table.ts';

const apiGroup = 'rbac.authorization.k8s.io';
const autoupdate = 'rbac.authorization.kubernetes.io/autoupdate';
const gatherLabel = (role: string): string => `rbac.authorization.k8s.io/aggregate-to-${role}`;

interface RbacObject extends KubeObject {
  readonly rules?: readonly rbacV1.PolicyRule[];
  readonly aggregationRule?: ClusterRole['aggregationRule'];
  readonly roleRef?: rbacV1.RoleRef;
  readonly subjects?: readonly rbacV1.Subject[];
}

interface Wanted {
  readonly kind: Kind;
  readonly object: RbacObject;
}

function wanted<T extends KubeObject>(
  kind: Kind<T>,
  fullName: string,
  content: Omit<RbacObject, keyof KubeObject>,
  labels = {},
): Wanted {
  const parts = fullName.split('/');
  const place = kind.namespaced ? { namespace: parts[0] ?? '', name: parts[1] ?? '' } : { name: fullName };
  const { apiVersion, kind: type } = kind;
  const metadata = {
    ...place,
    labels: { 'kubernetes.io/bootstrapping': 'rbac-defaults', ...labels },
    annotations: { [autoupdate]: 'true' },
  };
  return { kind: kind as unknown as Kind, object: { apiVersion, kind: type, metadata, ...content } };
}

function roleObjects(): readonly Wanted[] {
  const rows = [
    ...clusterRoleRows,
    ...controllerRoles.map((row) => ({ ...row, name: `system:controller:${row.name}` })),
    ...ownRoles,
  ];
  const gathering = new Set(rows.flatMap(({ gatheredBy }) => gatheredBy ?? []));
  const clusterRoleOf = ({ name, rules, gatheredBy }: RoleRow): Wanted => {
    const selectors = [{ matchLabels: { [gatherLabel(name)]: 'true' } }];
    const content = gathering.has(name) ? { aggregationRule: { clusterRoleSelectors: selectors } } : { rules };
    return wanted(clusterRoles, name, content, gatheredBy === undefined ? {} : { [gatherLabel(gatheredBy)]: 'true' });
  };
  return [...rows.map(clusterRoleOf), ...namespaceRoles.map(({ name, rules }) => wanted(roles, name, { rules }))];
}

function bindingObjects(): readonly Wanted[] {
  const refOf = (kind: string, { name, role = name }: BindingRow): rbacV1.RoleRef => {
    return { apiGroup, kind, name: role.slice(role.indexOf('/') + 1) };
  };
  return [
    ...clusterBindings.map((row) =>
      wanted(clusterRoleBindings, row.name, { roleRef: refOf('ClusterRole', row), subjects: row.subjects }),
    ),
    ...namespaceBindings.map((row) =>
      wanted(roleBindings, row.name, { roleRef: refOf('Role', row), subjects: row.subjects }),
    ),
  ];
}

/**
 * Returns a patch that adds the default rules and subjects that an existing role or binding lacks. Returns undefined if
 * nothing needs to be added.
 */
function additions({ object }: Wanted, present: RbacObject): Partial<RbacObject> | undefined {
  if (present.metadata.annotations?.[autoupdate] === 'false') return undefined;
  // Most roles are unmodified, and an equality check is much faster than a coverage check.
  const isSame = deepEqual(present.rules, object.rules);
  const rules = isSame ? [] : [...missingRules(present.rules ?? [], object.rules ?? [])];
  const subjects = (object.subjects ?? []).filter(
    (subject) => !present.subjects?.some((other) => deepEqual(other, subject)),
  );
  if (rules.length + subjects.length === 0) return undefined;
  return {
    ...(rules.length > 0 && { rules: [...(present.rules ?? []), ...rules] }),
    ...(subjects.length > 0 && { subjects: [...(present.subjects ?? []), ...subjects] }),
  };
}

export interface RoleKeeping extends Creating {
  readonly registry: Registry;
  readonly objects: KnownObjects;
}

export async function keepBootstrapRoles(keeping: RoleKeeping, context: WriteContext): Promise<void> {
  const { registry, objects } = keeping;
  const all = [...roleObjects(), ...bindingObjects()];
  const find = ({ kind, object: { metadata } }: Wanted): RbacObject | undefined =>
    objects.find({ kind, namespace: metadata.namespace ?? '', name: metadata.name });
  await objects.renew(roleKinds, context.signal);
  if (!all.some(find)) {
    await createTogether(keeping, all, context.signal);
    await objects.renew(roleKinds, context.signal);
  }
  await Promise.all(
    all.map(async (one) => {
      const { kind, object } = one;
      const { name, namespace = '' } = object.metadata;
      const present = find(one);
      const missing = present && additions(one, present);
      if (present && !missing) return;
      const target = { kind, namespace, name };
      try {
        await registry.write(
          missing ? buildMergePatchWrite(target, missing) : buildCreateWrite(target, object),
          context,
        );
      } catch (error) {
        // AlreadyExists means that another API server created the object first.
        if (!isReason(error, 'AlreadyExists')) throw error;
      }
    }),
  );
}
