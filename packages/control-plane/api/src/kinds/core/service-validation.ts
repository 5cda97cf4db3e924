/**
 * Validation of Services. Whether the cluster supports a requested IP family is not checked here: the API server checks
 * that when it allocates the cluster IPs.
 */
import { memoizedWeakly } from '@flotilla/base';
import type { Service, ServicePort, ServiceSpec } from '../../object.ts';
import { isIP } from 'node:net';
import {
  collectErrors,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
  type FieldError,
} from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import { protocols } from '../../pod/validation/container.ts';
import { endpointIpErrors, ipErrors, isDualStack, rangeErrors } from '../../validation/addresses.ts';
import {
  checkEach,
  requireFormat,
  givenFormatted,
  knownValue,
  requireOneOf,
  optionalFormatted,
  portReference,
  findRepeatedIndexes,
} from '../../validation/checks.ts';
import { fieldIsImmutable, invalidAll, validateLabels } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  portNumberProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';
import { hasHealthCheck, hasNodePorts, isExternal, isLoadBalancer } from './service-defaults.ts';

const types = ['ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort'];
const policies = ['Cluster', 'Local'];
const distributions = ['PreferClose', 'PreferSameZone', 'PreferSameNode'];
/** Maximum timeout of ClientIP session affinity: one day. */
const affinityMaxSeconds = 86_400;
const onlyBalanced = "may only be used when `type` is 'LoadBalancer'";

function isHeadless({ clusterIPs = [] }: ServiceSpec): boolean {
  return clusterIPs.length === 1 && clusterIPs[0] === 'None';
}

function validatePort(servicePort: ServicePort, path: string, needsName: boolean): readonly FieldError[] {
  const { name, port, protocol, targetPort, appProtocol } = servicePort;
  return [
    ...(needsName ? requireFormat : optionalFormatted)(`${path}.name`, name, dnsLabelProblems),
    ...invalidAll(`${path}.port`, port, portNumberProblems(port)),
    ...requireOneOf(`${path}.protocol`, protocol, protocols),
    ...(targetPort === undefined ? [] : portReference(`${path}.targetPort`, targetPort)),
    ...givenFormatted(`${path}.appProtocol`, appProtocol, qualifiedNameProblems),
  ];
}

function validatePorts({ ports = [], type }: ServiceSpec): readonly FieldError[] {
  const sameName = findRepeatedIndexes(ports, ({ name = '' }) => name);
  const sameNodePort = findRepeatedIndexes(ports, ({ nodePort = 0, protocol = '' }) =>
    nodePort === 0 ? '' : `${protocol}/${nodePort}`,
  );
  const samePort = findRepeatedIndexes(ports, ({ port, protocol = '' }) => `${protocol}/${port}`);
  return checkEach(ports, 'spec.ports', (port, at, index) => [
    ...validatePort(port, at, ports.length > 1),
    ...(sameName.has(index) ? [duplicateField(`${at}.name`, port.name)] : []),
    ...(port.nodePort && type === 'ClusterIP'
      ? [forbidden(`${at}.nodePort`, "may not be used when `type` is 'ClusterIP'")]
      : []),
    ...(sameNodePort.has(index) ? [duplicateField(`${at}.nodePort`, port.nodePort)] : []),
    ...(samePort.has(index) ? [duplicateField(at, { protocol: port.protocol, port: port.port })] : []),
  ]);
}

function validateExternalName(spec: ServiceSpec): readonly FieldError[] {
  const { clusterIPs = [], ipFamilies = [], ipFamilyPolicy, externalName = '' } = spec;
  const detail = 'may not be set for ExternalName services';
  return [
    ...(clusterIPs.length > 0 || spec.clusterIP ? [forbidden('spec.clusterIPs', detail)] : []),
    ...(ipFamilies.length > 0 ? [forbidden('spec.ipFamilies', detail)] : []),
    ...(ipFamilyPolicy === undefined ? [] : [forbidden('spec.ipFamilyPolicy', detail)]),
    ...requireFormat('spec.externalName', externalName.replace(/\.$/u, ''), dnsSubdomainProblems),
  ];
}

function validateFamilies(spec: ServiceSpec): readonly FieldError[] {
  const { ipFamilies, ipFamilyPolicy } = spec;
  const again = findRepeatedIndexes(ipFamilies, (family) => family);
  return [
    ...checkEach(ipFamilies, 'spec.ipFamilies', (family, at, index) => [
      ...knownValue(at, family, ['IPv4', 'IPv6']),
      ...(again.has(index) ? [duplicateField(at, family)] : []),
    ]),
    ...knownValue('spec.ipFamilyPolicy', ipFamilyPolicy, ['PreferDualStack', 'RequireDualStack', 'SingleStack']),
  ];
}

export function validateClusterIps(spec: ServiceSpec): readonly FieldError[] {
  const { clusterIP = '', clusterIPs = [], ipFamilies = [] } = spec;
  const field = 'spec.clusterIPs';
  const mismatch =
    clusterIP === '' ? 'must be empty when `clusterIP` is not specified' : 'first value must match `clusterIP`';
  return [
    ...((clusterIPs[0] ?? '') === clusterIP ? [] : [invalidField(field, clusterIPs, mismatch)]),
    ...validateFamilies(spec),
    ...(clusterIPs[0] === 'None' && clusterIPs.length > 1
      ? [invalidField(field, clusterIPs, "'None' must be the first and only value")]
      : []),
    ...checkEach(clusterIPs, field, (ip, at, index) => (index === 0 && ip === 'None' ? [] : ipErrors(at, ip))),
    ...(clusterIPs.length > 2 ? [invalidField(field, clusterIPs, 'may only hold up to 2 values')] : []),
    ...(clusterIPs.length === 2 && !clusterIPs.includes('None') && !isDualStack(clusterIPs)
      ? [invalidField(field, clusterIPs, 'may specify no more than one IP for each IP family')]
      : []),
    ...checkEach(clusterIPs, field, (ip, at, index) => {
      const family = ipFamilies[index];
      if (isIP(ip) === 0 || family === undefined || isIP(ip) === (family === 'IPv6' ? 6 : 4)) return [];
      return [invalidField(at, ip, `expected an ${family} value as indicated by \`ipFamilies[${index}]\``)];
    }),
  ];
}

function validateAffinity({ sessionAffinity, sessionAffinityConfig }: ServiceSpec): readonly FieldError[] {
  const seconds = sessionAffinityConfig?.clientIP?.timeoutSeconds;
  const field = 'spec.sessionAffinityConfig.clientIP.timeoutSeconds';
  return [
    ...requireOneOf('spec.sessionAffinity', sessionAffinity, ['ClientIP', 'None']),
    ...(sessionAffinity === 'ClientIP' && seconds !== undefined && (seconds <= 0 || seconds > affinityMaxSeconds)
      ? [invalidField(field, seconds, `must be greater than 0 and less than ${affinityMaxSeconds}`)]
      : []),
  ];
}

/** Validates the spec fields that only a LoadBalancer Service may set. */
function validateBalancer(spec: ServiceSpec): readonly FieldError[] {
  const { loadBalancerSourceRanges: ranges = [], loadBalancerClass, allocateLoadBalancerNodePorts } = spec;
  const path = 'spec.LoadBalancerSourceRanges';
  const isBalancer = isLoadBalancer(spec);
  const misplaced = (field: string, isSet: boolean): readonly FieldError[] =>
    isSet && !isBalancer ? [forbidden(field, onlyBalanced)] : [];
  return [
    ...misplaced(path, ranges.length > 0),
    ...checkEach(ranges, path, (range, at) => rangeErrors(at, range.trim())),
    ...misplaced('spec.allocateLoadBalancerNodePorts', allocateLoadBalancerNodePorts !== undefined),
    ...misplaced('spec.loadBalancerClass', loadBalancerClass !== undefined),
    ...(isBalancer ? givenFormatted('spec.loadBalancerClass', loadBalancerClass, qualifiedNameProblems) : []),
  ];
}

const rangesAnnotation = 'service.beta.kubernetes.io/load-balancer-source-ranges';
const hintsAnnotation = 'service.kubernetes.io/topology-aware-hints';
const modeAnnotation = 'service.kubernetes.io/topology-mode';

/** Returns the CIDRs of the clients that a load balancer admits, from the field or the annotation. Empty for all. */
export const sourceRangesOf = memoizedWeakly(({ metadata, spec }: Service): readonly string[] =>
  spec.loadBalancerSourceRanges?.length
    ? spec.loadBalancerSourceRanges
    : (metadata.annotations?.[rangesAnnotation]?.match(/[^\s,]+/gu) ?? []),
);

/**
 * Validates the legacy annotations for source ranges and topology hints, which were superseded by a spec field and by a
 * newer annotation.
 */
function validateAnnotations({ metadata, spec }: Service): readonly FieldError[] {
  const { [rangesAnnotation]: ranges, [hintsAnnotation]: hints, [modeAnnotation]: mode } = metadata.annotations ?? {};
  const field = `metadata.annotations[${rangesAnnotation}]`;
  const rangesCount = ranges !== undefined && !spec.loadBalancerSourceRanges;
  const mismatch = `must match annotations[${hintsAnnotation}] when both are specified`;
  return [
    ...(hints !== undefined && mode !== undefined && hints !== mode
      ? [invalidField(`metadata.annotations[${modeAnnotation}]`, mode, mismatch)]
      : []),
    ...(rangesCount && !isLoadBalancer(spec) ? [forbidden(field, onlyBalanced)] : []),
    ...(rangesCount && ranges.trim() !== ''
      ? collectErrors(ranges.split(','), (range) => rangeErrors(field, range.trim()))
      : []),
  ];
}

function validateTraffic(spec: ServiceSpec): readonly FieldError[] {
  const { externalTrafficPolicy: outside, healthCheckNodePort = 0, internalTrafficPolicy, trafficDistribution } = spec;
  return [
    ...(isExternal(spec)
      ? requireOneOf('spec.externalTrafficPolicy', outside, policies)
      : outside
        ? [invalidField('spec.externalTrafficPolicy', outside, 'may only be set for externally-accessible services')]
        : []),
    ...(healthCheckNodePort !== 0 && !hasHealthCheck(spec)
      ? [
          invalidField(
            'spec.healthCheckNodePort',
            healthCheckNodePort,
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
          ),
        ]
      : []),
    ...(healthCheckNodePort !== 0 && hasHealthCheck(spec)
      ? portReference('spec.healthCheckNodePort', healthCheckNodePort)
      : []),
    ...knownValue('spec.internalTrafficPolicy', internalTrafficPolicy, policies),
    ...(trafficDistribution === undefined || distributions.includes(trafficDistribution)
      ? []
      : [notSupported('spec.trafficDistribution', trafficDistribution, distributions)]),
  ];
}

export function validateService(service: Service): readonly FieldError[] {
  const { spec } = service;
  const { ports = [], type, externalIPs } = spec;
  const hasName = type === 'ExternalName';
  return [
    ...(ports.length === 0 && !isHeadless(spec) && !hasName ? [requiredField('spec.ports')] : []),
    ...(hasName ? validateExternalName(spec) : []),
    ...validatePorts(spec),
    ...validateLabels(spec.selector, 'spec.selector'),
    ...validateAffinity(spec),
    ...(isHeadless(spec) && hasNodePorts(spec)
      ? [invalidField('spec.clusterIPs[0]', 'None', `may not be set to 'None' for ${type} services`)]
      : []),
    ...(hasName ? [] : validateClusterIps(spec)),
    ...checkEach(externalIPs, 'spec.externalIPs', (ip, at) => {
      const malformed = ipErrors(at, ip);
      return malformed.length > 0 ? malformed : endpointIpErrors(at, ip);
    }),
    ...requireOneOf('spec.type', type, types),
    ...validateBalancer(spec),
    ...validateAnnotations(service),
    ...validateTraffic(spec),
  ];
}

/**
 * Validates an update of a Service. Among other rules, the cluster IP cannot change unless the type changes to or from
 * ExternalName.
 */
export function validateServiceUpdate(object: Service, { spec: old }: Service): readonly FieldError[] {
  const { spec } = object;
  // As in Kubernetes, errors in the cluster IPs are returned first and alone. If a malformed IP were also reported as
  // an immutable field, a client might react by replacing the Service.
  const malformed = spec.type === 'ExternalName' ? [] : validateClusterIps(spec);
  if (malformed.length > 0) return malformed;
  const keepsAddress = spec.type !== 'ExternalName' && old.type !== 'ExternalName' && Boolean(old.clusterIP);
  const { clusterIPs = [], ipFamilies = [], loadBalancerClass } = spec;
  const changedAt = (now: readonly string[], before: readonly string[] = []): readonly number[] =>
    [0, 1].filter((index) => keepsAddress && now[index] && before[index] && now[index] !== before[index]);
  return [
    ...changedAt(clusterIPs, old.clusterIPs ?? [old.clusterIP ?? '']).map((index) =>
      invalidField(`spec.clusterIPs[${index}]`, clusterIPs, 'may not change once set'),
    ),
    // As in Kubernetes, the error always points at `ipFamilies[0]`, even if it was the second family that changed.
    ...(!(isHeadless(spec) && isHeadless(old)) && changedAt(ipFamilies, old.ipFamilies).length > 0
      ? [invalidField('spec.ipFamilies[0]', ipFamilies, 'may not change once set')]
      : []),
    ...(isLoadBalancer(spec) && isLoadBalancer(old) && !deepEqual(loadBalancerClass, old.loadBalancerClass)
      ? [invalidField('spec.loadBalancerClass', loadBalancerClass, 'may not change once set')]
      : []),
    ...(hasHealthCheck(spec) &&
    hasHealthCheck(old) &&
    old.healthCheckNodePort &&
    old.healthCheckNodePort !== spec.healthCheckNodePort
      ? [forbidden('spec.healthCheckNodePort', fieldIsImmutable)]
      : []),
    ...validateService(object),
  ];
}

export function validateServiceStatus({ spec, status }: Service): readonly FieldError[] {
  const path = 'status.loadBalancer.ingress';
  const { ingress = [] } = status?.loadBalancer ?? {};
  if (ingress.length > 0 && !isLoadBalancer(spec)) {
    return [forbidden(path, "may only be used when `spec.type` is 'LoadBalancer'")];
  }
  return checkEach(ingress, path, ({ ip = '', ipMode, hostname = '' }, at) => [
    ...(ip === '' ? [] : ipErrors(`${at}.ip`, ip)),
    ...(ipMode !== undefined && ip === ''
      ? [forbidden(`${at}.ipMode`, 'may not be specified when `ip` is not set')]
      : knownValue(`${at}.ipMode`, ipMode, ['Proxy', 'VIP'])),
    ...optionalFormatted(`${at}.hostname`, hostname, dnsSubdomainProblems),
    ...(isIP(hostname) === 0
      ? []
      : [invalidField(`${at}.hostname`, hostname, 'must be a DNS name, not an IP address')]),
  ]);
}
