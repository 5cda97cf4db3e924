/** Defines the IngressClass kind, which names the controller that implements a class of Ingresses. */
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden, requiredField, tooLong } from '../../field-error.ts';
import type { IngressClass, IngressClassParametersReference } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { domainPrefixedPath, requireFormat, givenFormatted, knownValue } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';

const controllerMaxLength = 250;

function parameterErrors({ apiGroup, kind, name, scope = '', namespace }: IngressClassParametersReference) {
  const path = 'spec.parameters';
  return [
    ...givenFormatted(`${path}.apiGroup`, apiGroup, dnsSubdomainProblems),
    ...requireFormat(`${path}.kind`, kind, pathSegmentProblems),
    ...requireFormat(`${path}.name`, name, pathSegmentProblems),
    ...knownValue(`${path}.scope`, scope, ['Cluster', 'Namespace']),
    ...(scope === 'Namespace' && namespace === undefined
      ? [requiredField(`${path}.namespace`, "`parameters.scope` is set to 'Namespace'")]
      : []),
    ...(scope === 'Namespace' ? givenFormatted(`${path}.namespace`, namespace, dnsLabelProblems) : []),
    ...(scope === 'Cluster' && namespace !== undefined
      ? [forbidden(`${path}.namespace`, "`parameters.scope` is set to 'Cluster'")]
      : []),
  ];
}

function validateClass({ spec }: IngressClass): readonly FieldError[] {
  const { controller = '', parameters } = spec;
  return [
    ...(controller.length > controllerMaxLength ? [tooLong('spec.controller', controllerMaxLength)] : []),
    ...domainPrefixedPath('spec.controller', controller),
    ...(parameters ? parameterErrors(parameters) : []),
  ];
}

export const ingressClasses = defineKind<IngressClass>({
  group: 'networking.k8s.io',
  version: 'v1',
  kind: 'IngressClass',
  plural: 'ingressclasses',
  namespaced: false,
  model: loadModel('networking/v1', 'IngressClass'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Controller', description: 'The controller that implements Ingresses of this class.' },
      ({ spec }) => spec.controller ?? '',
    ),
    textColumn(
      { name: 'Parameters', description: 'The object that holds the configuration of the controller.' },
      ({ spec }) => {
        const { apiGroup, kind = '', name = '' } = spec.parameters ?? {};
        if (!spec.parameters) return none;
        return apiGroup === undefined ? `${kind}/${name}` : `${kind}.${apiGroup}/${name}`;
      },
    ),
    ageColumn,
  ],
  defaults: (object) => {
    const { parameters } = object.spec;
    if (!parameters || parameters.scope !== undefined) return object;
    return { ...object, spec: { ...object.spec, parameters: { ...parameters, scope: 'Cluster' } } };
  },
  validate: validateClass,
  validateUpdate: (object, old) => [
    ...validateClass(object),
    ...checkImmutable('spec.controller', object.spec.controller, old.spec.controller),
  ],
  raisesGeneration: whenFieldChanged('spec'),
});
