/** Defines the Ingress kind, which routes HTTP traffic from outside the cluster to Services by host and path. */
import { isIP } from 'node:net';
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { HTTPIngressPath, Ingress, IngressBackend, IngressRule } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ipErrors } from '../../validation/addresses.ts';
import { checkEach, requireFormat, givenFormatted, knownValue, optionalFormatted } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  pathSegmentProblems,
  portNameProblems,
  portNumberProblems,
  wildcardHostProblems,
} from '../../validation/names.ts';
import { hasAnnotation, applicableWarnings } from '../../validation/warnings.ts';

function backendErrors({ service, resource }: IngressBackend, path: string): readonly FieldError[] {
  if (service && resource) return [invalidField(path, '', 'cannot set both resource and service backends')];
  if (resource) {
    return [
      ...givenFormatted(`${path}.resource.apiGroup`, resource.apiGroup, dnsSubdomainProblems),
      ...requireFormat(`${path}.resource.kind`, resource.kind, pathSegmentProblems),
      ...requireFormat(`${path}.resource.name`, resource.name, pathSegmentProblems),
    ];
  }
  if (!service) return [invalidField(path, '', 'resource or service backend is required')];
  const { name = '', number = 0 } = service.port ?? {};
  const named = requireFormat(`${path}.service.name`, service.name, dnsLabelProblems);
  if (name !== '' && number !== 0) return [...named, invalidField(path, '', 'cannot set both port name & port number')];
  if (name !== '') return [...named, ...invalidAll(`${path}.service.port.name`, name, portNameProblems(name))];
  if (number === 0) return [...named, requiredField(path, 'port name or number is required')];
  return [...named, ...invalidAll(`${path}.service.port.number`, number, portNumberProblems(number))];
}

/**
 * Substrings that are forbidden in an Exact or Prefix path, because the path would refer to a different location once
 * it is normalized or percent-decoded.
 */
const badSequences = ['//', '/./', '/../', '%2f', '%2F'];
const badEndings = ['/..', '/.'];

function pathErrors({ path = '', pathType, backend }: HTTPIngressPath, at: string): readonly FieldError[] {
  if (pathType === '') return [requiredField(`${at}.pathType`, 'pathType must be specified')];
  const field = `${at}.path`;
  const isCompared = pathType === 'Exact' || pathType === 'Prefix';
  const isRelative = !path.startsWith('/') && (isCompared || path !== '');
  const [sequences, endings] = isCompared ? [badSequences, badEndings] : [[], []];
  return [
    ...knownValue(`${at}.pathType`, pathType, ['Exact', 'ImplementationSpecific', 'Prefix']),
    ...(isRelative ? [invalidField(field, path, 'must be an absolute path')] : []),
    ...sequences
      .filter((sequence) => path.includes(sequence))
      .map((sequence) => invalidField(field, path, `must not contain '${sequence}'`)),
    ...endings.filter((end) => path.endsWith(end)).map((end) => invalidField(field, path, `cannot end with '${end}'`)),
    ...backendErrors(backend, `${at}.backend`),
  ];
}

/** Validates a host name, which may be a wildcard such as `*.example.com`. */
function hostErrors(host: string, field: string): readonly FieldError[] {
  return invalidAll(field, host, host.includes('*') ? wildcardHostProblems(host) : dnsSubdomainProblems(host));
}

function addressErrors(host: string, field: string): readonly FieldError[] {
  return isIP(host) === 0 ? [] : [invalidField(field, host, 'must be a DNS name, not an IP address')];
}

function ruleErrors({ host = '', http }: IngressRule, path: string): readonly FieldError[] {
  return [
    ...addressErrors(host, `${path}.host`),
    ...(host === '' ? [] : hostErrors(host, `${path}.host`)),
    ...(http && http.paths.length === 0 ? [requiredField(`${path}.http.paths`)] : []),
    ...checkEach(http?.paths, `${path}.http.paths`, pathErrors),
  ];
}

const classAnnotation = 'kubernetes.io/ingress.class';

function validateIngress({ spec }: Ingress): readonly FieldError[] {
  const { rules = [], defaultBackend, tls, ingressClassName } = spec;
  return [
    ...(rules.length === 0 && !defaultBackend
      ? [invalidField('spec', spec.rules, 'either `defaultBackend` or `rules` must be specified')]
      : []),
    ...(defaultBackend ? backendErrors(defaultBackend, 'spec.defaultBackend') : []),
    ...checkEach(rules, 'spec.rules', ruleErrors),
    ...checkEach(tls, 'spec.tls', ({ hosts, secretName }, path) => [
      ...checkEach(hosts, `${path}.hosts`, (host, at) => hostErrors(host, at)),
      ...optionalFormatted(`${path}.secretName`, secretName, dnsSubdomainProblems),
    ]),
    ...givenFormatted('spec.ingressClassName', ingressClassName, dnsSubdomainProblems),
  ];
}

/** Checks that the legacy ingress class annotation matches `spec.ingressClassName` if a new Ingress sets both. */
function classErrors({ metadata, spec }: Ingress): readonly FieldError[] {
  const { [classAnnotation]: annotated } = metadata.annotations ?? {};
  const { ingressClassName } = spec;
  return annotated === undefined || ingressClassName === undefined || annotated === ingressClassName
    ? []
    : [
        invalidField(
          `annotations.${classAnnotation}`,
          annotated,
          'must match `ingressClassName` when both are specified',
        ),
      ];
}

function validateStatus({ status }: Ingress): readonly FieldError[] {
  return checkEach(status?.loadBalancer?.ingress, 'status.loadBalancer.ingress', ({ ip = '', hostname = '' }, at) => [
    ...(ip === '' ? [] : ipErrors(`${at}.ip`, ip)),
    ...optionalFormatted(`${at}.hostname`, hostname, dnsSubdomainProblems),
    ...addressErrors(hostname, `${at}.hostname`),
  ]);
}

/** Maximum number of hosts shown in the Hosts column. Further hosts are summarized as a count. */
const hostsShownMax = 3;

function hostsText({ spec }: Ingress): string {
  const hosts = (spec.rules ?? []).map(({ host = '' }) => host).filter((host) => host !== '');
  if (hosts.length === 0) return '*';
  const shown = hosts.slice(0, hostsShownMax).join(',');
  return hosts.length > hostsShownMax ? `${shown} + ${hosts.length - hostsShownMax} more...` : shown;
}

export const ingresses = defineKind<Ingress>({
  group: 'networking.k8s.io',
  version: 'v1',
  kind: 'Ingress',
  plural: 'ingresses',
  shortNames: ['ing'],
  namespaced: true,
  model: loadModel('networking/v1', 'Ingress'),
  storagePrefix: '/registry/ingress/',
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn({ name: 'Class', description: 'The IngressClass of the Ingress.' }, ({ spec, metadata }) => {
      return spec.ingressClassName ?? metadata.annotations?.[classAnnotation] ?? none;
    }),
    textColumn({ name: 'Hosts', description: 'The hosts that the rules match.' }, hostsText),
    textColumn({ name: 'Address', description: 'The addresses at which the Ingress is reachable.' }, ({ status }) =>
      (status?.loadBalancer?.ingress ?? []).map(({ ip = '', hostname = '' }) => ip || hostname).join(','),
    ),
    textColumn({ name: 'Ports', description: 'The ports on which the Ingress is reachable.' }, ({ spec }) =>
      (spec.tls ?? []).length > 0 ? '80, 443' : '80',
    ),
    ageColumn,
  ],
  validate: (object) => [...validateIngress(object), ...classErrors(object)],
  validateUpdate: validateIngress,
  validateStatusUpdate: validateStatus,
  raisesGeneration: whenFieldChanged('spec'),
  warnings: (object, old) =>
    applicableWarnings([
      !old && hasAnnotation(object, 'kubernetes.io/ingress.class') && object.spec.ingressClassName === undefined,
      `annotation "kubernetes.io/ingress.class" is deprecated, please use 'spec.ingressClassName' instead`,
    ]),
});
