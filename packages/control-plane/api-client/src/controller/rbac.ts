/** Derives an operator's roles from the kinds that it declares. */
import { type KubeObject, events, leases, namespaces as namespaceKind, secrets } from '@flotilla/api';
import type { ResourceType } from '../client/client.ts';
import { defaultLeaseNamespace } from '../election/election.ts';
import { bundleHolders } from '../webhooks/ca-bundles.ts';
import { type Installation, certificateSecretOf, definitionOf, qualifiedName } from '../webhooks/names.ts';
import type { ControllerDefinition } from './options.ts';
import type { Permission } from './reconciler.ts';
import { ownedKinds, selectedKinds, watchedNamespaces } from './triggers.ts';

interface Grant extends Permission {
  /** Default: the whole cluster. */
  readonly namespace?: string | undefined;
  /** Limits the grant to one object. */
  readonly name?: string;
}

const apiGroup = 'rbac.authorization.k8s.io';

/** Returns the Roles, the ClusterRole if one is needed, and their bindings to the operator's ServiceAccount. */
export function buildRoles<T extends KubeObject>(operator: ControllerDefinition<T>, installation: Installation) {
  const grants = [...reconcilerGrants(operator), ...libraryGrants(operator, installation)];
  const name = qualifiedName(installation);
  return [...new Set([undefined, ...grants.map((grant) => grant.namespace)])].flatMap((namespace) => {
    const rules = mergeRules(grants.filter((grant) => grant.namespace === namespace));
    if (namespace === undefined) rules.push(...electionRules(operator, installation));
    if (rules.length === 0) return [];
    const kind = namespace === undefined ? 'ClusterRole' : 'Role';
    const [apiVersion, metadata] = [`${apiGroup}/v1`, { name, ...(namespace !== undefined && { namespace }) }];
    const subjects = [{ kind: 'ServiceAccount', ...installation }];
    return [
      { apiVersion, kind, metadata, rules },
      { apiVersion, kind: `${kind}Binding`, metadata, roleRef: { apiGroup, kind, name }, subjects },
    ];
  });
}

function reconcilerGrants<T extends KubeObject>(operator: ControllerDefinition<T>): readonly Grant[] {
  const { kind, finalizer, permissions = [] } = operator;
  const owned = ownedKinds(operator);
  const needed: readonly Permission[] = [
    ...selectedKinds(operator).map((one) => ({ kind: one.kind, verbs: ['get', 'list', 'watch'] })),
    ...owned.map((one) => ({ kind: one.kind, verbs: ['create', 'update', 'patch'] })),
    ...(finalizer === undefined ? [] : [{ kind, verbs: ['patch'] }]),
    ...(hasOwnStatus(kind) ? [{ kind, subresource: 'status', verbs: ['update', 'patch'] }] : []),
    // `controllerReference` sets blockOwnerDeletion, for which OwnerReferencesPermissionEnforcement asks for this.
    ...(owned.length > 0 ? [{ kind, subresource: 'finalizers', verbs: ['update'] }] : []),
    ...permissions,
    { kind: events, verbs: ['create', 'patch'] },
  ];
  const namespaces = watchedNamespaces(operator);
  const grants = needed.flatMap<Grant>((one) =>
    namespaces && one.kind.namespaced ? namespaces.map((namespace) => ({ ...one, namespace })) : [one],
  );
  // The Events of cluster-scoped objects are stored in `default`.
  if (namespaces && !kind.namespaced) grants.push({ kind: events, verbs: ['create', 'patch'], namespace: 'default' });
  return grants;
}

function hasOwnStatus(kind: ResourceType): boolean {
  const version = definitionOf(kind)?.spec.versions.find(({ name }) => name === kind.version);
  return version?.subresources?.status !== undefined;
}

function libraryGrants<T extends KubeObject>(operator: ControllerDefinition<T>, installation: Installation): Grant[] {
  const holders = bundleHolders(operator, installation);
  const secret = holders.length > 0 ? [{ kind: secrets, ...certificateSecretOf(installation) }] : [];
  const others = watchedNamespaces(operator)?.filter((name) => name !== installation.namespace) ?? [];
  return [
    // A Role would be deleted with its namespace, just when the operator must find out that the namespace is gone.
    ...others.map((name) => ({ kind: namespaceKind, name, verbs: ['get'] })),
    { kind: leases, namespace: installation.namespace, verbs: ['create'] },
    ...[{ kind: leases, ...installation }, ...secret, ...holders].map((one) => ({ ...one, verbs: ['get', 'update'] })),
  ];
}

/** Returns the rules for Flotilla's election service. An operator that Roles can confine holds only its Lease. */
function electionRules(
  operator: Pick<ControllerDefinition, 'namespace' | 'namespaces'>,
  { name, namespace }: Installation,
): readonly object[] {
  if (namespace !== defaultLeaseNamespace && watchedNamespaces(operator)) return [];
  const election = namespace === defaultLeaseNamespace ? name : `${namespace}_${name}`;
  return [
    { nonResourceURLs: ['/flotilla/elections'], verbs: ['get', 'lease'] },
    { nonResourceURLs: [`/flotilla/elections/${election}`], verbs: ['campaign'] },
  ];
}

function mergeRules(grants: readonly Grant[]): object[] {
  const rules = new Map<string, { readonly verbs: readonly string[] }>();
  for (const { kind, subresource, name, verbs } of grants) {
    const target = {
      apiGroups: [kind.group],
      resources: [subresource ? `${kind.plural}/${subresource}` : kind.plural],
      ...(name !== undefined && { resourceNames: [name] }),
    };
    const id = JSON.stringify(target);
    rules.set(id, { ...target, verbs: [...new Set([...(rules.get(id)?.verbs ?? []), ...verbs])] });
  }
  return [...rules.values()];
}
