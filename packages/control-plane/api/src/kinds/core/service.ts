/**
 * Defines the Service kind, which gives a set of pods one stable address. Cluster IPs and node ports are allocated by
 * the API server's registry, not here.
 */
import type { Service, ServicePort } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, joinOrNone, labelsText, nameColumn, none, textColumn, wideOnlyColumn } from '../../columns.ts';
import type { Column } from '../../kind.ts';
import {
  defaultService,
  defaultServiceStatus,
  prepareServiceUpdate,
  withClusterIps,
  withoutUnusedPolicy,
} from './service-defaults.ts';
import { validateService, validateServiceStatus, validateServiceUpdate } from './service-validation.ts';
import { proxySubresource } from './connections.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { ipWarnings, rangeWarnings } from '../../validation/addresses.ts';
import { checkEach } from '../../validation/checks.ts';
import { dnsLabelProblems } from '../../validation/names.ts';
import { hasAnnotation, applicableWarnings } from '../../validation/warnings.ts';

function externalText({ spec, status }: Service): string {
  const { type, externalIPs = [], externalName = '' } = spec;
  if (type === 'ExternalName') return externalName;
  if (type !== 'LoadBalancer') return joinOrNone(externalIPs);
  const balanced = (status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => ip ?? hostname ?? []);
  return balanced.length + externalIPs.length === 0 ? '<pending>' : [...balanced, ...externalIPs].join(',');
}

function portText({ port, nodePort = 0, protocol = '' }: ServicePort): string {
  return nodePort === 0 ? `${port}/${protocol}` : `${port}:${nodePort}/${protocol}`;
}

const columns: readonly Column<Service>[] = [
  nameColumn,
  textColumn(
    { name: 'Type', description: 'The type of the Service, which determines how it is exposed.' },
    ({ spec }) => spec.type ?? '',
  ),
  textColumn(
    { name: 'Cluster-IP', description: 'The IP address of the Service inside the cluster.' },
    ({ spec }) => spec.clusterIPs?.[0] ?? (spec.clusterIP || none),
  ),
  textColumn(
    { name: 'External-IP', description: 'The addresses at which the Service is reachable from outside the cluster.' },
    externalText,
  ),
  textColumn({ name: 'Port(s)', description: 'Ports, with node ports after the colon.' }, ({ spec }) =>
    joinOrNone(spec.ports?.map(portText)),
  ),
  ageColumn,
  wideOnlyColumn(
    textColumn(
      { name: 'Selector', description: 'The label selector for the pods that receive the traffic.' },
      ({ spec }) => labelsText(spec.selector),
    ),
  ),
];

function serviceWarnings(service: Service): readonly string[] {
  const { type, clusterIP, loadBalancerIP = '', externalIPs = [], externalName = '', ...spec } = service.spec;
  const isHeadless = type === 'ClusterIP' && clusterIP === 'None';
  const isName = type === 'ExternalName';
  const hasExternalIps = externalIPs.length > 0;
  const hints = 'service.kubernetes.io/topology-aware-hints';
  return applicableWarnings(
    [
      hasAnnotation(service, hints),
      `annotation ${hints} is deprecated, please use service.kubernetes.io/topology-mode instead`,
    ],
    [isHeadless && loadBalancerIP !== '', 'spec.loadBalancerIP is ignored for headless services'],
    [isHeadless && hasExternalIps, 'spec.externalIPs is ignored for headless services'],
    [isHeadless && spec.sessionAffinity !== 'None', 'spec.SessionAffinity is ignored for headless services'],
    [
      hasExternalIps && !isHeadless && !isName,
      'spec.externalIPs is deprecated and may no longer be implemented in some clusters',
    ],
    [hasExternalIps && isName, 'spec.externalIPs is ignored when spec.type is "ExternalName"'],
    [!isName && externalName !== '', 'spec.externalName is ignored when spec.type is not "ExternalName"'],
    [
      spec.trafficDistribution === 'PreferClose',
      'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"',
    ],
  );
}

function addressWarnings({ spec }: Service): readonly string[] {
  return [
    ...checkEach(spec.externalIPs, 'spec.externalIPs', (ip, at) => ipWarnings(at, ip)),
    ...ipWarnings('spec.loadBalancerIP', spec.loadBalancerIP),
    ...checkEach(spec.loadBalancerSourceRanges, 'spec.loadBalancerSourceRanges', (cidr, at) => rangeWarnings(at, cidr)),
  ];
}

export const services = defineKind<Service>({
  group: '',
  version: 'v1',
  kind: 'Service',
  plural: 'services',
  shortNames: ['svc'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('core/v1', 'Service'),
  storagePrefix: '/registry/services/specs/',
  nameRule: dnsLabelProblems,
  checksNameOnCreateOnly: true,
  fieldSelectors: {
    'spec.clusterIP': ({ spec }) => spec.clusterIP ?? '',
    'spec.type': ({ spec }) => spec.type ?? '',
  },
  columns,
  subresources: [proxySubresource('ServiceProxyOptions')],
  defaults: defaultService,
  statusDefaults: defaultServiceStatus,
  validate: validateService,
  validateUpdate: validateServiceUpdate,
  validateStatusUpdate: validateServiceStatus,
  strategy: {
    deleteAnswer: 'object',
    allowCreateOnUpdate: true,
    prepareForCreate: (object) => ({
      ...object,
      spec: withoutUnusedPolicy(withClusterIps(object.spec)),
      status: { loadBalancer: {} },
    }),
    prepareForUpdate: prepareServiceUpdate,
  },
  warnings: (service) => [...serviceWarnings(service), ...addressWarnings(service)],
});
