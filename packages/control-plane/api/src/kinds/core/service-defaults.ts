/** Defaults of a service, and the allocated values that an update keeps or drops. */
import { shortIpv6 } from '@flotilla/base';
import type { Service, ServicePort, ServiceSpec } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';

const affinitySeconds = 10_800;

/** Whether the Service's type has node ports. */
export function hasNodePorts({ type = '' }: ServiceSpec): boolean {
  return type === 'NodePort' || type === 'LoadBalancer';
}

export function isLoadBalancer({ type }: ServiceSpec): boolean {
  return type === 'LoadBalancer';
}

/** Whether traffic from outside the cluster arrives at it. */
export function isExternal(spec: ServiceSpec): boolean {
  return hasNodePorts(spec) || (spec.type === 'ClusterIP' && (spec.externalIPs ?? []).length > 0);
}

/** A LoadBalancer Service with `externalTrafficPolicy: Local` has a health check node port. */
export function hasHealthCheck(spec: ServiceSpec): boolean {
  return isLoadBalancer(spec) && spec.externalTrafficPolicy === 'Local';
}

function defaultPort(port: ServicePort): ServicePort {
  const { targetPort } = port;
  const target = targetPort === undefined || targetPort === 0 || targetPort === '' ? port.port : targetPort;
  return { ...withDefaults({ protocol: 'TCP' }, port), targetPort: target };
}

/** A client may name the cluster address in `clusterIP` alone, but not in `clusterIPs` alone. */
export function withClusterIps(spec: ServiceSpec): ServiceSpec {
  return spec.clusterIP && !spec.clusterIPs?.length ? { ...spec, clusterIPs: [spec.clusterIP] } : spec;
}

/** An ExternalName has no traffic policy. Kubernetes accepts a valid one, and hides it from readers. */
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
      // An address is reserved by its text. So an address has one spelling, or two services could have it.
      ...(clusterIP && { clusterIP: shortIpv6(clusterIP) }),
      ...(clusterIPs && { clusterIPs: clusterIPs.map(shortIpv6) }),
    },
  };
}

/** A port without a node port keeps the one that the port of its name had, unless another port now asks for that. */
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

/** A client that sends a service again need not repeat the values that the server allocated. */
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

/** A client that changes only `clusterIP` does not know `clusterIPs`, which follows. */
function withChangedAddress(spec: ServiceSpec, old: ServiceSpec): ServiceSpec {
  const { clusterIP, clusterIPs } = spec;
  if (clusterIP === old.clusterIP || !deepEqual(clusterIPs, old.clusterIPs)) return spec;
  return { ...spec, clusterIPs: clusterIP ? [clusterIP] : undefined };
}

/** Fields that only some services have. */
const onlyOfSome: readonly (readonly [isOwner: (spec: ServiceSpec) => boolean, ...fields: (keyof ServiceSpec)[]])[] = [
  [({ type }) => type !== 'ExternalName', 'clusterIP', 'clusterIPs', 'ipFamilies', 'ipFamilyPolicy'],
  [({ type }) => type !== 'ExternalName', 'internalTrafficPolicy'],
  [hasHealthCheck, 'healthCheckNodePort'],
  [isLoadBalancer, 'allocateLoadBalancerNodePorts', 'loadBalancerClass'],
  [isExternal, 'externalTrafficPolicy'],
];

/** A client that changes the type need not clear the old type's fields. Those that it left unchanged are dropped. */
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
