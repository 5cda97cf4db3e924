/** The kinds of the shadow API: the built-in ones, and those of the parent's CustomResourceDefinitions but Clusternet's own. */
import {
  type Kind,
  type KubeObject,
  builtinKinds,
  customKinds,
  customResourceDefinitions,
  definitionSource,
  forbiddenField,
  isServed,
  servedSubresources,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { byAge } from '../kinds/objects.ts';
import { skipsValidation } from './manifest.ts';

export const shadowVersion = { group: 'shadow', version: 'v1alpha1' };

export const isClusternetGroup = (group: string): boolean => group.endsWith('.clusternet.io');

export const builtinShadowKinds = (): readonly Kind[] =>
  builtinKinds.kinds.filter(({ resource }) => resource.verbs.includes('watch') && resource.verbs.includes('create'));

/** Oldest first: paths have no group, so a plural belongs to the first kind that had it. */
export async function customShadowKinds(client: ApiClient): Promise<readonly Kind[]> {
  const { items } = await client.resource(customResourceDefinitions).list();
  return items
    .filter((definition) => isServed(definition) && !isClusternetGroup(definition.spec.group))
    .sort(byAge)
    .flatMap((definition) => customKinds(definitionSource(definition, () => definition)));
}

/** Leaves out the verbs `delete` and `watch`, or the parent's garbage collector would keep a watch on each resource. */
export function shadowDiscovery(kinds: readonly Kind[]): object {
  const distinct = kinds.filter((kind) => kinds.find(({ plural }) => plural === kind.plural) === kind);
  const resources = distinct.flatMap((served) => {
    const { plural: name, kind, namespaced, resource } = served;
    const scales = servedSubresources(served).filter((part) => part.name === 'scale');
    return [
      { name, singularName: resource.singular, kind, namespaced, verbs: ['create', 'get', 'list', 'patch', 'update'] },
      ...scales.map(({ responseKind, verbs }) => ({
        name: `${name}/scale`,
        singularName: '',
        namespaced,
        ...responseKind,
        verbs,
      })),
    ];
  });
  return { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: 'shadow/v1alpha1', resources };
}

/**
 * The kind with the rules of a template: it is validated as if it were created, but stored without defaults. The agent would own
 * those in the child, and a child of another version may not know them.
 */
export function asTemplate(kind: Kind): Kind {
  const { resource } = kind;
  const same = (object: KubeObject): KubeObject => object;
  const created = (object: KubeObject): KubeObject => resource.strategy.prepareForCreate(resource.defaults(object));
  const validate = (object: KubeObject) => [
    ...(object.metadata.ownerReferences?.length
      ? [forbiddenField('metadata.ownerReferences', 'a uid means nothing in another cluster')]
      : []),
    ...(skipsValidation(object)
      ? []
      : [...resource.validate(created(object)), ...(kind.validateVersion?.(created(object), undefined) ?? [])]),
  ];
  return {
    ...kind,
    validateVersion: () => [],
    resource: {
      ...resource,
      defaults: same,
      validate,
      validateUpdate: validate,
      warnings: (object) => (skipsValidation(object) ? [] : resource.warnings(created(object), undefined)),
      strategy: {
        ...resource.strategy,
        allowCreateOnUpdate: false,
        defaultTimes: same,
        prepareForCreate: same,
        prepareForUpdate: same,
      },
    },
  };
}
