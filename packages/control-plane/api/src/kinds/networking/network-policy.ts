/** Defines the NetworkPolicy kind, which restricts the ingress and egress traffic of pods. */
import { parseIpRange } from '@flotilla/base';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden, invalidField, requiredField } from '../../field-error.ts';
import type { IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { selectorText } from '../../pod/pod-columns.ts';
import { loadModel } from '../../schema/model-of.ts';
import { isWithin, rangeErrors } from '../../validation/addresses.ts';
import { checkEach, knownValue, portReference } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

function endPortErrors({ port, endPort }: NetworkPolicyPort, field: string): readonly FieldError[] {
  if (endPort === undefined) return [];
  if (port === undefined) return [invalidField(field, endPort, 'may not be specified when `port` is not specified')];
  if (typeof port === 'string') {
    return [invalidField(field, endPort, 'may not be specified when `port` is non-numeric')];
  }
  return [
    ...(endPort < port ? [invalidField(field, endPort, 'must be greater than or equal to `port`')] : []),
    ...portReference(field, endPort),
  ];
}

function portErrors(ports: NetworkPolicyPort, path: string): readonly FieldError[] {
  return [
    ...knownValue(`${path}.protocol`, ports.protocol, ['TCP', 'UDP', 'SCTP']),
    ...(ports.port === undefined ? [] : portReference(`${path}.port`, ports.port)),
    ...endPortErrors(ports, `${path}.endPort`),
  ];
}

function blockErrors({ cidr, except = [] }: IPBlock, path: string): readonly FieldError[] {
  if (cidr === '') return [requiredField(`${path}.cidr`)];
  const whole = parseIpRange(cidr);
  return [
    ...rangeErrors(`${path}.cidr`, cidr),
    ...checkEach(whole && except, `${path}.except`, (part, at) => {
      const range = parseIpRange(part);
      const isInside = !range || !whole || isWithin(range, whole);
      return [
        ...rangeErrors(at, part),
        ...(isInside ? [] : [invalidField(at, part, 'must be a strict subset of `cidr`')]),
      ];
    }),
  ];
}

function peerErrors(
  { podSelector, namespaceSelector, ipBlock }: NetworkPolicyPeer,
  path: string,
): readonly FieldError[] {
  const isSelected = podSelector !== undefined || namespaceSelector !== undefined;
  if (!isSelected && !ipBlock) return [requiredField(path, 'must specify a peer')];
  return [
    ...validateLabelSelector(podSelector, `${path}.podSelector`),
    ...validateLabelSelector(namespaceSelector, `${path}.namespaceSelector`),
    ...(ipBlock ? blockErrors(ipBlock, `${path}.ipBlock`) : []),
    ...(isSelected && ipBlock ? [forbidden(path, 'may not specify both ipBlock and another peer')] : []),
  ];
}

function validatePolicy({ spec }: NetworkPolicy): readonly FieldError[] {
  const { policyTypes = [] } = spec;
  return [
    ...validateLabelSelector(spec.podSelector, 'spec.podSelector'),
    ...checkEach(spec.ingress, 'spec.ingress', ({ ports, from }, path) => [
      ...checkEach(ports, `${path}.ports`, portErrors),
      ...checkEach(from, `${path}.from`, peerErrors),
    ]),
    ...checkEach(spec.egress, 'spec.egress', ({ ports, to }, path) => [
      ...checkEach(ports, `${path}.ports`, portErrors),
      ...checkEach(to, `${path}.to`, peerErrors),
    ]),
    ...(policyTypes.length > 2
      ? [invalidField('spec.policyTypes', policyTypes, 'may not specify more than two policyTypes')]
      : checkEach(policyTypes, 'spec.policyTypes', (type, path) => knownValue(path, type, ['Ingress', 'Egress']))),
  ];
}

function defaultPort(port: NetworkPolicyPort): NetworkPolicyPort {
  return port.protocol === undefined ? { ...port, protocol: 'TCP' } : port;
}

export const networkPolicies = defineKind<NetworkPolicy>({
  group: 'networking.k8s.io',
  version: 'v1',
  kind: 'NetworkPolicy',
  plural: 'networkpolicies',
  shortNames: ['netpol'],
  namespaced: true,
  model: loadModel('networking/v1', 'NetworkPolicy'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Pod-Selector', description: 'The label selector for the pods that the policy applies to.' },
      ({ spec }) => selectorText(spec.podSelector),
    ),
    ageColumn,
  ],
  defaults: (object) => {
    const { spec } = object;
    const { policyTypes = [] } = spec;
    const named = spec.egress?.length ? ['Ingress', 'Egress'] : ['Ingress'];
    const withPorts = <T extends { readonly ports?: readonly NetworkPolicyPort[] | undefined }>(rule: T): T =>
      rule.ports ? { ...rule, ports: rule.ports.map(defaultPort) } : rule;
    return {
      ...object,
      spec: {
        ...spec,
        ...(spec.ingress && { ingress: spec.ingress.map(withPorts) }),
        ...(spec.egress && { egress: spec.egress.map(withPorts) }),
        policyTypes: policyTypes.length === 0 ? named : policyTypes,
      },
    };
  },
  validate: validatePolicy,
  raisesGeneration: whenFieldChanged('spec'),
});
