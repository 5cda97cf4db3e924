/**
 * Manages the cluster-scoped parts of a project's networks: the Namespace labels (`dockerNetworkLabels`) through which
 * projects join each other's networks, and a ServiceCIDR for each subnet with fixed addresses. Writing either requires
 * administrator permissions.
 */
import {
  type Label,
  type Namespace,
  type ServiceCIDR,
  dockerNetworkLabels,
  findNetworkMembers,
  isTerminating,
  listDockerNetworks,
  namespaces,
  nodes,
  serviceCidrs,
} from '@flotilla/api';
import { isForbidden, unlessForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, ipFamilyOf, ipText, parseIpRange } from '@flotilla/base';
import { shortHash, toObjectName } from '../../stack-service/names.ts';
import { type ProjectNetwork, projectLabel } from '../translation/context.ts';
import { type Site, readState } from './project-state.ts';
import { ownedByNamespace } from './shared-volumes.ts';

/**
 * The label on a subnet's ServiceCIDR. Its value is the cluster-wide name of the network that the subnet belongs to.
 */
const subnetLabel = 'compose.flotilla.dev/network' satisfies Label<{
  on: 'ServiceCIDR';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;

export interface Joining extends Site {
  /** The project's namespace. */
  readonly home: Namespace;
  /** Creates a ServiceCIDR unless it exists. If one of that name is being deleted, it waits for the deletion first. */
  readonly create: (object: ServiceCIDR) => Promise<void>;
  readonly warn: (message: string) => void;
}

/**
 * Joins a project to its networks: labels its Namespace, and reserves the subnets of fixed addresses with ServiceCIDRs.
 * @throws OperatingError `COMPOSE_NETWORK_UNAVAILABLE` if a subnet is unknown or already in use, or if the user may not
 *   create ServiceCIDRs or join an external network
 */
export async function joinNetworks(joining: Joining, networks: readonly ProjectNetwork[]): Promise<void> {
  await labelNamespace(joining, networks);
  try {
    for (const { name, naming, subnet: given } of networks) {
      if (given === undefined) continue;
      const subnet = naming === 'external' ? await findExternalSubnet(joining, { name, address: given }) : given;
      await reserveSubnet(joining, { name, subnet });
    }
  } catch (error) {
    if (!isForbidden(error)) throw error;
    const message = 'fixed addresses need a ServiceCIDR, which you may not create: remove ipv4_address';
    throw new OperatingError('COMPOSE_NETWORK_UNAVAILABLE', message, { cause: error });
  }
  await warnOfMissingIpv6(joining, networks);
}

async function labelNamespace({ api, home, warn }: Joining, networks: readonly ProjectNetwork[]): Promise<void> {
  const { memberPrefix, internalPrefix } = dockerNetworkLabels;
  const changes = networks
    .flatMap(({ name, ownName, isInternal }) => [
      [memberPrefix + ownName, toObjectName(name)] as const,
      [internalPrefix + ownName, isInternal ? 'true' : null] as const,
    ])
    .filter(([key, value]) => (home.metadata.labels?.[key] ?? null) !== value);
  if (changes.length === 0) return;
  const isNew = ({ ownName }: ProjectNetwork): boolean => changes.some(([key]) => key === memberPrefix + ownName);
  const shared = networks.filter((network) => network.naming !== 'default' && isNew(network));
  const external = shared.filter(({ naming }) => naming === 'external');
  try {
    const body = { metadata: { labels: Object.fromEntries(changes) } };
    await api.resource(namespaces).patch(home.metadata, { type: 'application/merge-patch+json', body });
  } catch (error) {
    if (!isForbidden(error)) throw error;
    const reason = `you may not label the namespace ${home.metadata.name}`;
    // The project that defines an external network may have made it internal, which only holds for its members.
    const [unjoined] = external;
    if (unjoined) {
      const label = `${memberPrefix}${unjoined.ownName}=${toObjectName(unjoined.name)}`;
      const remedy = `ask an administrator for the label ${label}, or remove \`external: true\``;
      const message = `can't join the external network ${unjoined.name}, because ${reason}: ${remedy}`;
      throw new OperatingError('COMPOSE_NETWORK_UNAVAILABLE', message, { cause: error });
    }
    for (const { name } of shared) warn(`network ${name} connects only this project's services, because ${reason}`);
    return;
  }
  const all = external.length > 0 ? await unlessForbidden(api.resource(namespaces).list()) : undefined;
  if (!all) return;
  const known = all.items.filter(({ metadata }) => metadata.name !== home.metadata.name).flatMap(listDockerNetworks);
  for (const name of new Set(external.map((network) => network.name)))
    if (!known.includes(toObjectName(name))) warn(`no other project is on the external network ${name} yet`);
}

/**
 * Returns the subnet that contains `address`, among those that projects have reserved for an external network. The
 * subnet must not be guessed: an external network is often a macvlan on the user's LAN, and pods cannot reach a LAN
 * host whose address is inside a ServiceCIDR.
 * @param address the fixed address, as a /32 CIDR
 */
async function findExternalSubnet({ api }: Joining, { name, address }: { name: string; address: string }) {
  const number = parseIpRange(address)?.first ?? 0n;
  const { items } = await api.resource(serviceCidrs).list({ labelSelector: `${subnetLabel}=${toObjectName(name)}` });
  const subnet = items
    .flatMap(({ spec }) => spec.cidrs ?? [])
    .find((cidr) => {
      const range = parseIpRange(cidr);
      return range?.family === 'IPv4' && range.first < number && number < range.last;
    });
  if (subnet !== undefined) return subnet;
  throw new OperatingError(
    'COMPOSE_NETWORK_UNAVAILABLE',
    `the address ${address.split('/')[0]} lies in no known subnet of the external network ${name}. If that network is your LAN, ` +
      `remove ipv4_address and publish ports. Otherwise replace \`external: true\` with \`name: ${name}\` and the subnet in \`ipam\``,
  );
}

async function reserveSubnet(joining: Joining, { name, subnet }: { name: string; subnet: string }): Promise<void> {
  const { api, home, create } = joining;
  const range = parseIpRange(subnet);
  if (!range) return;
  const cidr = `${ipText(range.first, range.family)}/${range.prefixLength}`;
  const [ranges, machines] = await Promise.all([api.resource(serviceCidrs).list(), api.resource(nodes).list()]);
  const isOfNetwork = ({ metadata }: ServiceCIDR): boolean => metadata.labels?.[subnetLabel] === toObjectName(name);
  const taken = [
    ...ranges.items
      .filter((one) => !isOfNetwork(one) && !isTerminating(one))
      .flatMap(({ metadata, spec }) => (spec.cidrs ?? []).map((one) => [one, `ServiceCIDR ${metadata.name}`] as const)),
    ...machines.items.flatMap(({ metadata, spec, status }) =>
      [...(spec.podCIDRs ?? []), ...(status?.addresses ?? []).map(({ address }) => `${address}/32`)].map(
        (one) => [one, `node ${metadata.name}`] as const,
      ),
    ),
  ];
  const [other, owner] =
    taken.find(([one]) => {
      const rival = parseIpRange(one);
      return rival?.family === range.family && rival.first <= range.last && range.first <= rival.last;
    }) ?? [];
  if (other !== undefined) {
    const message = `the subnet ${cidr} of network ${name} overlaps ${other} of ${owner}: choose another subnet`;
    throw new OperatingError('COMPOSE_NETWORK_UNAVAILABLE', message);
  }
  const labels = { [projectLabel]: home.metadata.name, [subnetLabel]: toObjectName(name) };
  await create({
    apiVersion: serviceCidrs.apiVersion,
    kind: serviceCidrs.kind,
    // The name must sort after `kubernetes`, because ordinary Services get their cluster IPs from the ServiceCIDR whose
    // name sorts first.
    metadata: { name: `network-${home.metadata.name}-${shortHash(cidr, 6)}`, labels, ...ownedByNamespace(home) },
    spec: { cidrs: [cidr] },
  });
}

async function warnOfMissingIpv6({ api, warn }: Joining, networks: readonly ProjectNetwork[]): Promise<void> {
  const names = new Set(networks.filter(({ wantsIpv6 }) => wantsIpv6).map(({ name }) => name));
  if (names.size === 0) return;
  const ranges = await unlessForbidden(api.resource(serviceCidrs).list());
  const cidrs = (ranges?.items ?? []).flatMap(({ spec }) => spec.cidrs ?? []);
  if (cidrs.some((cidr) => ipFamilyOf(cidr) === 'IPv6')) return;
  for (const name of names) warn(`network ${name} has IPv6 only in a cluster whose config sets dualStack`);
}

/**
 * Removes the Namespace labels of networks that none of the project's services uses. The labels of an internal network
 * are kept while another project is on that network, because that project's services would otherwise gain egress.
 */
export async function leaveNetworks(site: Site): Promise<void> {
  const { memberPrefix, internalPrefix } = dockerNetworkLabels;
  const resource = site.api.resource(namespaces);
  const all = (await unlessForbidden(resource.list()))?.items ?? [];
  const home = all.find(({ metadata }) => metadata.name === site.namespace);
  if (!home) return;
  const { labels = {} } = home.metadata;
  const used = [...(await readState(site)).values()]
    .flatMap(({ object: { spec, status } }) => [spec, status?.currentSpec])
    .flatMap((spec) => spec?.task.networks ?? [])
    .map(({ name }) => name);
  const restrictsOthers = (network: string): boolean =>
    labels[internalPrefix + network] === 'true' && findNetworkMembers(home, network, () => all).length > 0;
  const removals = Object.keys(labels)
    .flatMap((key) => (key.startsWith(memberPrefix) ? key.slice(memberPrefix.length) : []))
    .filter((network) => !used.includes(network) && !restrictsOthers(network))
    .flatMap((network) => [memberPrefix, internalPrefix].map((prefix) => [prefix + network, null] as const));
  if (removals.length === 0) return;
  const body = { metadata: { labels: Object.fromEntries(removals) } };
  await unlessForbidden(unlessNotFound(resource.patch(home.metadata, { type: 'application/merge-patch+json', body })));
}

/** Deletes the ServiceCIDRs that the project has reserved, if the project has no services left. */
export async function releaseSubnets(site: Site): Promise<void> {
  const labelSelector = `${projectLabel}=${site.namespace}`;
  const own = (await unlessForbidden(site.api.resource(serviceCidrs).list({ labelSelector })))?.items ?? [];
  if (own.length === 0 || (await readState(site)).size > 0) return;
  for (const { metadata } of own) await unlessNotFound(site.api.resource(serviceCidrs).delete(metadata));
}
