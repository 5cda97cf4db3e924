/**
 * An index of roles and bindings by subject, so that a decision looks only at the bindings of its user and groups. It
 * is updated synchronously with the caches.
 */
import {
  type ClusterRole,
  type ClusterRoleBinding,
  type Kind,
  type KubeObject,
  type Role,
  type RoleBinding,
  type rbacV1,
  clusterRoleBindings,
  clusterRoles,
  roleBindings,
  roles,
} from '@flotilla/api';
import type { KindCaches } from '../cache/kind-caches.ts';
import { type Version, parseVersion } from '../cache/version.ts';
import { type User, accountUserName } from '../request/user.ts';
import type { Rule } from './rules.ts';

/** The grant of a role to one subject of a binding. */
export interface Grant {
  readonly binding: ClusterRoleBinding | RoleBinding;
  readonly subject: rbacV1.Subject;
}

export interface RoleIndex {
  /**
   * Calls `see` with each of a user's grants and the rules of the granted role, until `see` returns true. `rules` is
   * undefined if the role does not exist.
   * @param namespace the namespace whose grants are visited in addition to the cluster-wide grants. Empty for
   *   cluster-wide grants only.
   */
  visit(user: User, namespace: string, see: (rules: readonly Rule[] | undefined, grant: Grant) => boolean): void;
}

export const roleKinds: readonly Kind[] = [clusterRoles, roles, clusterRoleBindings, roleBindings];

/** Grants, indexed first by subject and then by the storage key of their binding. */
type Grants = Map<string, Map<string, Grant>>;

export function createRoleIndex(caches: KindCaches): RoleIndex {
  const rulesOfRoles = new Map<string, readonly Rule[]>();
  /** The grants of each namespace. Cluster-wide grants are stored under the empty string. */
  const grants = new Map<string, Grants>();

  const roleTold = (key: string, role: ClusterRole | Role | undefined): void => {
    if (role) rulesOfRoles.set(key, role.rules ?? []);
    else rulesOfRoles.delete(key);
  };
  const bindingTold = (
    key: string,
    binding: ClusterRoleBinding | RoleBinding | undefined,
    old: typeof binding,
  ): void => {
    const { namespace = '' } = (binding ?? old)?.metadata ?? {};
    const here = grants.get(namespace) ?? (new Map() as Grants);
    grants.set(namespace, here);
    for (const subject of old?.subjects ?? []) {
      const own = here.get(subjectKey(subject, namespace));
      own?.delete(key);
      if (own?.size === 0) here.delete(subjectKey(subject, namespace));
    }
    for (const subject of binding?.subjects ?? []) {
      const own = here.get(subjectKey(subject, namespace)) ?? new Map<string, Grant>();
      here.set(subjectKey(subject, namespace), own);
      if (binding && !own.has(key)) own.set(key, { binding, subject });
    }
    if (here.size === 0) grants.delete(namespace);
  };
  follow<ClusterRole | Role>(caches, [clusterRoles, roles], roleTold);
  follow<ClusterRoleBinding | RoleBinding>(caches, [clusterRoleBindings, roleBindings], bindingTold);

  const rulesOf = ({ binding }: Grant): readonly Rule[] | undefined => {
    const { kind, name } = binding.roleRef;
    return rulesOfRoles.get(
      kind === 'Role'
        ? `${roles.resource.storagePrefix}${binding.metadata.namespace}/${name}`
        : clusterRoles.resource.storagePrefix + name,
    );
  };

  return {
    visit({ name, groups }, namespace, see) {
      const subjects = [`User/${name}`, ...groups.map((group) => `Group/${group}`)];
      for (const place of namespace === '' ? [''] : ['', namespace]) {
        const here = grants.get(place);
        if (!here) continue;
        for (const subject of subjects) {
          for (const grant of here.get(subject)?.values() ?? []) {
            if (see(rulesOf(grant), grant)) return;
          }
        }
      }
    },
  };
}

/**
 * Returns the index key of a binding's subject. A ServiceAccount is indexed under its user name, and its namespace
 * defaults to the binding's namespace.
 */
function subjectKey({ kind, name, namespace }: rbacV1.Subject, bindingNamespace: string): string {
  if (kind !== 'ServiceAccount') return `${kind}/${name}`;
  return `User/${accountUserName({ namespace: namespace || bindingNamespace, name })}`;
}

/**
 * Calls `tell` with the new and the old object whenever an object of one of the kinds is created, changed or deleted.
 */
function follow<T extends KubeObject>(
  caches: KindCaches,
  kinds: readonly { readonly resource: Kind['resource'] }[],
  tell: (key: string, object: T | undefined, old: T | undefined) => void,
): void {
  for (const { resource } of kinds) {
    const known = new Map<string, T>();
    const told = (key: string, version: Version | undefined): void => {
      const object = version && (parseVersion(version) as T);
      tell(key, object, known.get(key));
      if (object) known.set(key, object);
      else known.delete(key);
    };
    caches.of(resource).follow({
      onState(versions) {
        const present = new Map([...versions].map((version) => [version.key, version]));
        for (const key of known.keys()) if (!present.has(key)) told(key, undefined);
        for (const [key, version] of present) told(key, version);
      },
      onEvent: ({ previous, current }) => told((current ?? previous)?.key ?? '', current),
    });
  }
}
