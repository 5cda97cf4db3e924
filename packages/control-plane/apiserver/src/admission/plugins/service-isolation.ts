/**
 * The ServiceIsolation admission plugin prevents a Service from capturing the traffic of another namespace. Such a
 * capture would otherwise be possible, because nodes serve load balancers on their own addresses and serve
 * `externalIPs` from an allow list. Kubernetes has no such plugin.
 *
 * An address and port belong to the namespace that used them first. The service proxy cannot determine which Service
 * was first, because the older Service may have added the port in a later edit. So this plugin rejects the later write.
 */
import {
  type ConfigMap,
  type ExternalIpRules,
  type Service,
  addressSettings,
  collectClusterIps,
  configMaps,
  externalIpAllowList,
  hasNodePorts,
  judgeExternalIps,
  nodes,
  parseAddressSettings,
  parseAllowList,
  publicAddressesOf,
  requestedExternalIps,
  services,
  forbidden,
  portInUseCause,
} from '@flotilla/api';
import { ipNumber, parseIpRange, shortIpv6 } from '@flotilla/base';
import { type AdmissionAttributes, type AdmissionPlugin, type ClusterReader, admissionRejection } from '../plugin.ts';

export const serviceIsolation: AdmissionPlugin = {
  name: 'ServiceIsolation',
  resources: ['services', 'configmaps'],
  async validate(attributes, cluster) {
    if (attributes.resource.resource === 'configmaps') {
      checkAllowList(attributes);
      return checkAddressSettings(attributes);
    }
    const service = attributes.object as Service;
    if (!writesSpec(attributes) || requestedExternalIps(service).length === 0) return;
    const { rules } = await readCluster(cluster);
    for (const problem of judgeExternalIps(service, rules).problems) attributes.warn(problem);
  },
  // Conflicts are checked in `reserve`, because earlier admission steps run before the server allocates node ports.
  async reserve(attributes, after, cluster) {
    const service = after as Service | undefined;
    if (attributes.resource.resource !== 'services' || !service || !writesSpec(attributes)) return undefined;
    if (!hasNodePorts(service.spec) && requestedExternalIps(service).length === 0) return undefined;
    const conflict = findConflict(service, attributes.current as Service | undefined, await readCluster(cluster));
    if (conflict === undefined) return undefined;
    throw forbidden(attributes.resource, attributes.name, conflict, [{ reason: portInUseCause, message: conflict }]);
  },
};

function writesSpec({ operation, subresource }: AdmissionAttributes): boolean {
  return operation !== 'DELETE' && subresource === '';
}

function checkAllowList(attributes: AdmissionAttributes): void {
  const { namespace, name, object } = attributes;
  if (namespace !== externalIpAllowList.namespace || name !== externalIpAllowList.name || !writesSpec(attributes))
    return;
  const [entry] = parseAllowList(object as ConfigMap).malformed;
  if (entry === undefined) return;
  throw admissionRejection(
    attributes,
    `"${entry}" is neither an IP address nor a CIDR; write a value such as "192.0.2.7, 198.51.100.0/28"`,
  );
}

function checkAddressSettings(attributes: AdmissionAttributes): void {
  const { namespace, name, object } = attributes;
  if (namespace !== addressSettings.namespace || name !== addressSettings.name || !writesSpec(attributes)) return;
  const [problem] = parseAddressSettings(object as ConfigMap).problems;
  if (problem !== undefined) throw admissionRejection(attributes, problem);
}

interface ClusterState {
  readonly services: readonly Service[];
  readonly nodeAddresses: ReadonlySet<string>;
  readonly rules: ExternalIpRules;
}

async function readCluster(cluster: ClusterReader): Promise<ClusterState> {
  const [allServices, allNodes, allowList] = await Promise.all([
    cluster.list(services),
    cluster.list(nodes),
    cluster.get(configMaps, externalIpAllowList.name, externalIpAllowList.namespace),
  ]);
  const addresses = allNodes.flatMap(({ status }) => status?.addresses ?? []).map(({ address }) => shortIpv6(address));
  return {
    services: allServices,
    nodeAddresses: new Set([
      ...addresses.filter((address) => ipNumber(address) !== undefined),
      ...allNodes.flatMap(publicAddressesOf),
    ]),
    rules: {
      allowList: parseAllowList(allowList),
      podRanges: allNodes.flatMap(({ spec }) => spec.podCIDRs ?? []).flatMap((cidr) => parseIpRange(cidr) ?? []),
      clusterIps: collectClusterIps(allServices),
    },
  };
}

/** A set of ports that a Service occupies on each of a set of addresses. */
interface Claim {
  readonly use: 'load balancer port' | 'node port' | 'port of an external IP';
  readonly addresses: ReadonlySet<string>;
  /** The ports with their protocols, for example `80/TCP`. */
  readonly ports: ReadonlySet<string>;
}

/**
 * Returns the ports that a Service occupies, always as three claims in this order: load balancer ports, node ports, and
 * ports of external IPs.
 */
function listClaims(
  { spec }: Service,
  externalIps: readonly string[],
  nodeAddresses: ReadonlySet<string>,
): readonly Claim[] {
  const { ports = [], healthCheckNodePort, type, loadBalancerClass } = spec;
  const ownPorts = new Set(ports.map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`));
  const nodePorts = [...ports, { nodePort: healthCheckNodePort, protocol: 'TCP' }].flatMap(
    ({ nodePort, protocol = 'TCP' }) => (nodePort && hasNodePorts(spec) ? [`${nodePort}/${protocol}`] : []),
  );
  const isOnNodes = type === 'LoadBalancer' && loadBalancerClass === undefined;
  return [
    { use: 'load balancer port', addresses: nodeAddresses, ports: isOnNodes ? ownPorts : new Set() },
    { use: 'node port', addresses: nodeAddresses, ports: new Set(nodePorts) },
    { use: 'port of an external IP', addresses: new Set(externalIps), ports: ownPorts },
  ];
}

/**
 * Returns an error message if the Service claims an address and port that a Service in another namespace uses. Only
 * addresses and ports that this write adds are checked, so a Service that already shares a port can still be updated.
 */
function findConflict(
  service: Service,
  old: Service | undefined,
  { services: all, nodeAddresses, rules }: ClusterState,
): string | undefined {
  const before = old ? listClaims(old, requestedExternalIps(old), nodeAddresses) : [];
  const added = listClaims(service, requestedExternalIps(service), nodeAddresses)
    .flatMap((claim, i) => [
      { ...claim, addresses: difference(claim.addresses, before[i]?.addresses) },
      { ...claim, ports: difference(claim.ports, before[i]?.ports) },
    ])
    .filter(({ addresses, ports }) => addresses.size > 0 && ports.size > 0);
  if (added.length === 0) return undefined;
  for (const other of all) {
    const { namespace, name } = other.metadata;
    if (namespace === service.metadata.namespace || (!hasNodePorts(other.spec) && !other.spec.externalIPs)) continue;
    for (const held of listClaims(other, judgeExternalIps(other, rules).served, nodeAddresses)) {
      // Two load balancers may request the same port, because the load balancer controller makes the later one wait
      // until the port is free.
      const rivals = added.filter(({ use }) => use !== 'load balancer port' || held.use !== use);
      const shared = rivals.map((claim) => describeOverlap(claim, held)).find((text) => text !== undefined);
      if (shared !== undefined)
        return `${shared} is already a ${held.use} of Service ${namespace}/${name}; choose another port`;
    }
  }
  return undefined;
}

function describeOverlap(claim: Claim, held: Claim): string | undefined {
  const port = findCommon(claim.ports, held.ports);
  const address = port === undefined ? undefined : findCommon(claim.addresses, held.addresses);
  return address === undefined ? undefined : `port ${port} of ${address}`;
}

/**
 * Returns a member of both sets, or undefined if there is none. The running time is proportional to the size of the
 * smaller set.
 */
function findCommon(a: ReadonlySet<string>, b: ReadonlySet<string>): string | undefined {
  const [smaller, larger] = a.size < b.size ? [a, b] : [b, a];
  return [...smaller].find((member) => larger.has(member));
}

function difference(all: ReadonlySet<string>, excepted: ReadonlySet<string> | undefined): ReadonlySet<string> {
  return new Set([...all].filter((member) => excepted?.has(member) !== true));
}
