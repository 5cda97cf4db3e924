/**
 * Builds the multicluster add-on's custom kinds, including their validation and defaults, for use in an in-memory API
 * server.
 */
import {
  type CustomResourceDefinition,
  type Kind,
  customKinds,
  customResourceDefinitions,
  definitionSource,
} from '@flotilla/api';
import { definitions } from '@flotilla/multicluster';

/** Returns the kinds that an API server serves once it has accepted this CustomResourceDefinition. */
export function servedKinds(wanted: object): readonly Kind[] {
  const stored = customResourceDefinitions.resource.defaults(
    wanted as CustomResourceDefinition,
  ) as CustomResourceDefinition;
  const definition = { ...stored, status: { conditions: [], storedVersions: [], acceptedNames: stored.spec.names } };
  return customKinds(definitionSource(definition, () => definition));
}

export const parentKinds = definitions.flatMap(servedKinds);
