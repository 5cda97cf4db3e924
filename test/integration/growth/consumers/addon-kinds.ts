/**
 * Provides the add-ons' custom resource kinds, as the API server would serve them once their CustomResourceDefinitions
 * are established.
 */
import {
  type CustomResourceDefinition,
  type Kind,
  type KubeObject,
  customKinds,
  customResourceDefinitions,
  definitionSource,
} from '@flotilla/api';
import { autoscalerDefinition } from '@flotilla/capacity';
import { stackServiceDefinition } from '@flotilla/compose/controller';
import { definitions } from '@flotilla/multicluster';
import { admitObject } from '../grow-object.ts';

function kindsOfDefinition(sent: object): readonly Kind[] {
  const created = admitObject(customResourceDefinitions, sent as KubeObject).object as CustomResourceDefinition;
  const definition = { ...created, status: { conditions: [], storedVersions: [], acceptedNames: created.spec.names } };
  return customKinds(definitionSource(definition, () => definition));
}

export const customKindsOfAddons = [autoscalerDefinition, stackServiceDefinition, ...definitions].flatMap(
  kindsOfDefinition,
);
