/**
 * Defaulting of Services. This file also decides which allocated values (cluster IPs and node ports) an update keeps or
 * drops.
 */
import { shortIpv6 } from '@flotilla/base';
import type { Service, ServicePort, ServiceSpec } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';

const affinitySeconds = 10_800;

/** Returns true if the Service's type uses node ports. */
export function hasNodePorts({ type = '' }: ServiceSpec): boolean {
  return type === 'NodePort' || type === 'LoadBalancer';
}

export function isLoadBalancer({ type }: ServiceSpec): boolean {
  return type === 'LoadBalancer';
}

/** Returns true if the Service can receive traffic from outside the cluster. */
export function isExternal(spec: ServiceSpec): boolean {
  return hasNodePorts(spec) || (spec.type === 'ClusterIP' && (spec.externalIPs ?? []).length > 0);
}

/**
 * Returns true if the Service needs a health check node port, which is the case for a LoadBalancer with
 * `externalTrafficPolicy: Local`.
 */
export function hasHealthCheck(spec: ServiceSpec): boolean {
  return isLoadBalancer(spec) && spec.externalTrafficPolicy === 'Local';
}

function defaultPort(port: ServicePort): ServicePort {
  const { targetPort } = port;
  const target = targetPort === undefined || targetPort === 0 || targetPort === '' ? port.port : targetPort;
  return { ...withDefaults({ protocol: 'TCP' }, port), targetPort: target };
}

/**
 * Fills in `clusterIPs` from `clusterIP` if the client set only `clusterIP`. The reverse is not done: setting only
 * `clusterIPs` is invalid.
 */
export function withClusterIps(spec: ServiceSpec): ServiceSpec {
  return spec.clusterIP && !spec.clusterIPs?.length ? { ...spec, clusterIPs: [spec.clusterIP] } : spec;
}

/**
 * Removes a valid `internalTrafficPolicy` from an ExternalName Service, which has no use for the field. Kubernetes also
 * accepts a valid value there and omits it from responses.
 */
export function withoutUnusedPolicy(spec: ServiceSpec): ServiceSpec {
  const { internalTrafficPolicy: policy, ...rest } = spec;
  return spec.type === 'ExternalName' && (policy === 'Cluster' || policy === 'Local') ? rest : spec;
}

function affinity({ sessionAffinity, sessionAffinityConfig }: ServiceSpec): Pick<ServiceSpec, 'sessionAffinityConfig'> {
  if (sessionAffinity === 'None') return { sessionAffinityConfig: undefined };
  if (sessionAffinity !== 'ClientIP') return {};
  const { clientIP } = sessionAffinityConfig ?? {};
  return { sessionAffinityConfig: { clientIP: withDefaults({ timeoutSeconds: affinitySeconds }, clientIP ?? {}) } };
}

export function defaultService(object: Service): Service {
  const spec = withDefaults({ type: 'ClusterIP', sessionAffinity: 'None' }, object.spec);
  const { ports, clusterIP, clusterIPs } = spec;
  const isInside = spec.type !== 'ExternalName';
  const traffic = {
    ...(isInside && { internalTrafficPolicy: 'Cluster' }),
    ...(isExternal(spec) && { externalTrafficPolicy: 'Cluster' }),
    ...(isLoadBalancer(spec) && { allocateLoadBalancerNodePorts: true }),
  };
  return {
    ...object,
    spec: {
      ...withDefaults(traffic, spec),
      ...affinity(spec),
      ...(ports && { ports: ports.map(defaultPort) }),
      // IPv6 addresses are normalized because IP reservations are keyed by the address string. Otherwise two Services
      // could reserve the same address with different spellings.
      ...(clusterIP && { clusterIP: shortIpv6(clusterIP) }),
      ...(clusterIPs && { clusterIPs: clusterIPs.map(shortIpv6) }),
    },
  };
}

/**
 * Returns the ports of an updated Service. A port without a `nodePort` inherits the node port of the old port with the
 * same name, unless another port now requests that node port.
 */
function keptNodePorts({ ports }: ServiceSpec, old: ServiceSpec): readonly ServicePort[] | undefined {
  const before = new Map(old.ports?.map(({ name = '', nodePort }) => [name, nodePort]));
  const asked = new Set(ports?.map(({ nodePort }) => nodePort));
  return ports?.map((port) => {
    const nodePort = port.nodePort ? undefined : before.get(port.name ?? '');
    return nodePort && !asked.has(nodePort) ? { ...port, nodePort } : port;
  });
}

function allocatesNodePorts(spec: ServiceSpec): boolean {
  return spec.type === 'NodePort' || (isLoadBalancer(spec) && spec.allocateLoadBalancerNodePorts !== false);
}

/**
 * Copies the cluster IPs and node ports that the server allocated from the old spec into an updated spec that omits
 * them.
 */
function withAllocated(spec: ServiceSpec, old: ServiceSpec): ServiceSpec {
  if (spec.type === 'ExternalName' || old.type === 'ExternalName') return spec;
  return {
    ...spec,
    clusterIP: spec.clusterIP || old.clusterIP,
    clusterIPs: spec.clusterIPs?.length ? spec.clusterIPs : old.clusterIPs,
    ...(allocatesNodePorts(spec) && allocatesNodePorts(old) && { ports: keptNodePorts(spec, old) }),
    ...(hasHealthCheck(spec) &&
      hasHealthCheck(old) && { healthCheckNodePort: spec.healthCheckNodePort || old.healthCheckNodePort }),
  };
}

/**
 * Updates `clusterIPs` to match `clusterIP` if an update changed only `clusterIP`. This supports older clients that do
 * not know the `clusterIPs` field.
 */
function withChangedAddress(spec: ServiceSpec, old: ServiceSpec): ServiceSpec {
  const { clusterIP, clusterIPs } = spec;
  if (clusterIP === old.clusterIP || !deepEqual(clusterIPs, old.clusterIPs)) return spec;
  return { ...spec, clusterIPs: clusterIP ? [clusterIP] : undefined };
}

/**
 * The spec fields that apply only to some Services. Each row has a predicate, followed by the fields that apply when
 * the predicate is true.
 */
const onlyOfSome: readonly (readonly [isOwner: (spec: ServiceSpec) => boolean, ...fields: (keyof ServiceSpec)[]])[] = [
  [({ type }) => type !== 'ExternalName', 'clusterIP', 'clusterIPs', 'ipFamilies', 'ipFamilyPolicy'],
  [({ type }) => type !== 'ExternalName', 'internalTrafficPolicy'],
  [hasHealthCheck, 'healthCheckNodePort'],
  [isLoadBalancer, 'allocateLoadBalancerNodePorts', 'loadBalancerClass'],
  [isExternal, 'externalTrafficPolicy'],
];

/**
 * Drops the fields that no longer apply after an update, for example after a change of type, so that the client need
 * not clear them. A field is dropped only if the update left it unchanged.
 */
function withoutOutgrown(spec: ServiceSpec, old: ServiceSpec): ServiceSpec {
  const outgrown = onlyOfSome.flatMap(([isOwner, ...fields]) =>
    isOwner(old) && !isOwner(spec) ? fields.filter((field) => deepEqual(spec[field], old[field])) : [],
  );
  const oldPorts = new Set(old.ports?.map(({ nodePort }) => nodePort));
  const hasOnlyOldPorts = (spec.ports ?? []).every(({ nodePort }) => !nodePort || oldPorts.has(nodePort));
  const losesPorts = hasNodePorts(old) && !hasNodePorts(spec) && hasOnlyOldPorts;
  return {
    ...spec,
    ...Object.fromEntries(outgrown.map((field) => [field, undefined])),
    ...(losesPorts && { ports: spec.ports?.map((port) => ({ ...port, nodePort: undefined })) }),
  };
}

export function prepareServiceUpdate(object: Service, { spec: old }: Service): Service {
  const allocated = withClusterIps(withChangedAddress(withAllocated(object.spec, old), old));
  const spec = withoutUnusedPolicy(withoutOutgrown(allocated, old));
  return { ...object, spec, ...(!isLoadBalancer(spec) && { status: { ...object.status, loadBalancer: {} } }) };
}

/** Sets the default `ipMode` of a load balancer's addresses. */
export function defaultServiceStatus({ status, ...object }: Service): Service {
  const ingress = status?.loadBalancer?.ingress;
  if (!ingress || !isLoadBalancer(object.spec)) return { ...object, ...(status && { status }) };
  const withModes = ingress.map((point) => (point.ip ? withDefaults({ ipMode: 'VIP' }, point) : point));
  return { ...object, status: { ...status, loadBalancer: { ...status.loadBalancer, ingress: withModes } } };
}
