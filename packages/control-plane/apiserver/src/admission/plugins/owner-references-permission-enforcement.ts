/**
 * The OwnerReferencesPermissionEnforcement admission plugin. An owner reference lets the garbage collector delete the
 * object, and with `blockOwnerDeletion` it can delay the deletion of the owner. So a user who changes owner references
 * must be allowed to delete the object, and to update the finalizers of each newly blocked owner.
 */
import { type KindRegistry, type KubeObject, type OwnerReference, deepEqual } from '@flotilla/api';
import { type AdmissionAttributes, type AdmissionPlugin, type Allows, admissionRejection } from '../plugin.ts';

export function ownerReferencesPermissionEnforcement(allows: Allows, kinds: () => KindRegistry): AdmissionPlugin {
  return {
    name: 'OwnerReferencesPermissionEnforcement',
    async validate(attributes) {
      const { user, operation, resource, subresource, namespace, name, object, current } = attributes;
      if (operation === 'DELETE' || isExempt(attributes)) return;
      const [owners, old] = [ownersOf(object), current ? ownersOf(current) : []];
      if (deepEqual(owners, old)) return;
      const own = { ...resource, subresource, namespace, name: operation === 'CREATE' ? '' : name };
      if (!(await allows(user, { verb: 'delete', ...own }))) {
        throw admissionRejection(attributes, "cannot set an ownerRef on a resource you can't delete: , <nil>");
      }
      for (const owner of newlyBlocking(owners, old)) {
        if (await mayHold(attributes, owner)) continue;
        throw admissionRejection(
          attributes,
          "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on: , <nil>",
        );
      }
    },
  };

  async function mayHold(attributes: AdmissionAttributes, owner: OwnerReference): Promise<boolean> {
    const kind = kinds().byType(owner);
    if (!kind) {
      throw admissionRejection(
        attributes,
        `cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion ${owner.apiVersion} Kind ${owner.kind}`,
      );
    }
    const { user, namespace } = attributes;
    return allows(user, {
      verb: 'update',
      group: kind.group,
      resource: kind.plural,
      subresource: 'finalizers',
      namespace: kind.namespaced ? namespace : '',
      name: owner.name,
    });
  }
}

/** Returns true for pod bindings and evictions, which cannot change owner references. */
function isExempt({ resource, subresource }: AdmissionAttributes): boolean {
  return resource.group === '' && resource.resource === 'pods' && ['binding', 'eviction'].includes(subresource);
}

function ownersOf({ metadata }: KubeObject): readonly OwnerReference[] {
  return metadata.ownerReferences ?? [];
}

function newlyBlocking(owners: readonly OwnerReference[], old: readonly OwnerReference[]): readonly OwnerReference[] {
  // The list is reversed so that the first old reference wins if several have the same UID.
  const blocked = new Map(old.toReversed().map(({ uid, blockOwnerDeletion }) => [uid, blockOwnerDeletion]));
  return owners.filter(({ uid, blockOwnerDeletion }) => blockOwnerDeletion === true && blocked.get(uid) !== true);
}
