/** Defines the CustomResourceDefinition kind. The code that serves the custom resources at run time is in `custom/`. */
import { createdColumn, nameColumn } from '../../columns.ts';
import {
  acceptedNameErrors,
  definitionErrors,
  definitionUpdateErrors,
} from '../../custom/definition/definition-errors.ts';
import { markedForDeletion } from '../../custom/definition/deletion.ts';
import { definitionWarnings } from '../../custom/definition/warnings.ts';
import { definitionCodec } from '../../custom/schema/decode-schema.ts';
import { defineKind } from '../../registration/define-kind.ts';
import type { CustomResourceDefinition } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

type Definition = CustomResourceDefinition;

function withDefaults(definition: Definition): Definition {
  const { spec } = definition;
  const { names, conversion } = spec;
  const { kind, singular = '', listKind = '' } = names;
  const filled = {
    ...names,
    singular: singular === '' ? kind.toLowerCase() : singular,
    ...(kind !== '' && { listKind: listKind === '' ? `${kind}List` : listKind }),
  };
  return {
    ...definition,
    spec: { ...spec, names: filled, conversion: defaultConversion(conversion ?? { strategy: 'None' }) },
  };
}

function defaultConversion(
  conversion: NonNullable<Definition['spec']['conversion']>,
): Definition['spec']['conversion'] {
  const { webhook } = conversion;
  if (webhook && !webhook.clientConfig && webhook.conversionReviewVersions.length === 0) {
    return { strategy: conversion.strategy };
  }
  const service = webhook?.clientConfig?.service;
  if (!webhook || !service || service.port !== undefined) return conversion;
  const clientConfig = { ...webhook.clientConfig, service: { ...service, port: 443 } };
  return { ...conversion, webhook: { ...webhook, clientConfig } };
}

/**
 * Returns the CRD with the given status, and adds its storage version to `status.storedVersions`. Earlier entries stay,
 * because objects may still be stored in those versions.
 */
function withStoredVersion(definition: Definition, status: Definition['status']): Definition {
  const { storedVersions = [], conditions = [], acceptedNames = { plural: '', kind: '' } } = status ?? {};
  const stored = definition.spec.versions.find(({ storage }) => storage)?.name;
  const isNew = stored !== undefined && !storedVersions.includes(stored);
  return {
    ...definition,
    status: {
      ...status,
      conditions,
      acceptedNames,
      storedVersions: isNew ? [...storedVersions, stored] : storedVersions,
    },
  };
}

export const customResourceDefinitions = defineKind<Definition>({
  group: 'apiextensions.k8s.io',
  version: 'v1',
  kind: 'CustomResourceDefinition',
  plural: 'customresourcedefinitions',
  shortNames: ['crd', 'crds'],
  categories: ['api-extensions'],
  namespaced: false,
  model: loadModel('apiextensions/v1', 'CustomResourceDefinition'),
  codec: definitionCodec,
  storagePrefix: '/registry/apiextensions.k8s.io/customresourcedefinitions/',
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  takesPlainFinalizers: true,
  columns: [nameColumn, createdColumn],
  defaults: withDefaults,
  statusDefaults: (definition) =>
    definition.status?.storedVersions?.length ? definition : withStoredVersion(definition, definition.status),
  validate: definitionErrors,
  validateUpdate: definitionUpdateErrors,
  validateStatusUpdate: acceptedNameErrors,
  warnings: definitionWarnings,
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    allowUnconditionalUpdate: false,
    prepareForCreate: (definition) => withStoredVersion(definition, undefined),
    prepareForUpdate: (definition, old) => withStoredVersion(definition, old.status),
    statusKeeps: [['metadata']],
    prepareForDelete: markedForDeletion,
  },
});
