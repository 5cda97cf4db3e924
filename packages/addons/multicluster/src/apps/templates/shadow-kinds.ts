/**
 * This file determines which kinds can be stored as templates through the shadow API. These are the built-in kinds and
 * the parent cluster's custom kinds, except those of the multicluster (Clusternet) API itself.
 */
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

/**
 * Returns the custom kinds that the shadow API serves, oldest first. Shadow API paths contain no group, so if two kinds
 * have the same plural, the older kind gets it.
 */
export async function customShadowKinds(client: ApiClient): Promise<readonly Kind[]> {
  const { items } = await client.resource(customResourceDefinitions).list();
  return items
    .filter((definition) => isServed(definition) && !isClusternetGroup(definition.spec.group))
    .sort(byAge)
    .flatMap((definition) => customKinds(definitionSource(definition, () => definition)));
}

/**
 * Returns the discovery document of the shadow API. It omits the verbs `delete` and `watch`, because the parent's
 * garbage collector would otherwise watch every shadow resource.
 */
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
 * Returns a variant of a kind with the rules for templates: an object is validated as if it were being created, but is
 * stored without defaults. Stored defaults would be owned by the agent in the child cluster, and a child with another
 * Kubernetes version may not know the defaulted fields.
 */
export function asTemplate(kind: Kind): Kind {
  const { resource } = kind;
  const same = (object: KubeObject): KubeObject => object;
  const created = (object: KubeObject): KubeObject => resource.strategy.prepareForCreate(resource.defaults(object));
  const validate = (object: KubeObject) => [
    ...(object.metadata.ownerReferences?.length
      ? [
          forbiddenField(
            'metadata.ownerReferences',
            'owner references are not allowed in a template, because UIDs differ between clusters',
          ),
        ]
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
