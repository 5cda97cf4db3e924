/**
 * Tracks the IP addresses that a machine has in addition to its node address ("further addresses"), and decides which
 * of them serve LoadBalancer Services and node ports. It also records the public addresses in an annotation on the
 * Node, from which the load balancer controller copies them into the status of Services.
 */
import { networkInterfaces } from 'node:os';
import {
  type AddressSettings,
  type Node,
  type Service,
  addressSettings,
  configMaps,
  deepEqual,
  hasNodePorts,
  isPublicAddress,
  isServableAddress,
  nodes,
  parseAddressSettings,
  publicAddressesAnnotation,
  publicAddressesMax,
} from '@flotilla/api';
import { type ApiClient, type Informer, createInformer } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type NextRound,
  type TaskGroup,
  errorMessageOf,
  isInRanges,
  repeat,
  sleep,
  untilSharedMoment,
} from '@flotilla/base';
import type { FurtherAddresses } from './table/service-table.ts';

/** The addresses that the administrator has configured explicitly. */
export interface NamedAddresses {
  /** The addresses at which external clients reach this machine, for example through NAT. */
  readonly externalAddresses: readonly string[];
  /** The cluster's virtual IP address. LoadBalancer Services are served on it while it is assigned to this machine. */
  readonly virtualAddress?: string | undefined;
}

interface MachineAddresses extends NamedAddresses {
  /**
   * The node's own addresses in the cluster. Services are always served on these addresses, regardless of the settings.
   */
  readonly nodePortAddresses: readonly string[];
  /**
   * The cluster's pod CIDRs. An address of the machine inside these CIDRs belongs to the pod network, and is not used
   * for Services.
   */
  readonly clusterRanges: readonly string[];
}

interface AddressChoice {
  readonly served: FurtherAddresses;
  /** The public addresses to record in the Node's `publicAddressesAnnotation`. */
  readonly published: readonly string[];
}

/**
 * Decides which of the machine's additional addresses serve LoadBalancers and node ports, and which addresses are
 * published on the Node.
 * @param present all addresses that are currently assigned to the machine
 */
export function chooseAddresses(
  present: readonly string[],
  settings: Pick<AddressSettings, 'loadBalancers' | 'nodePorts'>,
  { nodePortAddresses, clusterRanges, externalAddresses, virtualAddress }: MachineAddresses,
): AddressChoice {
  const further = [...new Set(present)]
    .filter((one) => isServableAddress(one) && !nodePortAddresses.includes(one) && !isInRanges(one, clusterRanges))
    .sort();
  const loadBalancers = further.filter(
    (one) => one === virtualAddress || externalAddresses.includes(one) || isInRanges(one, settings.loadBalancers),
  );
  const nodePorts = further.filter((one) => isInRanges(one, settings.nodePorts));
  const detected =
    settings.loadBalancers.length === 0
      ? []
      : [...nodePortAddresses, ...loadBalancers].filter((one) => one !== virtualAddress && isPublicAddress(one));
  const published = [...new Set([...externalAddresses, ...detected])];
  return { served: { loadBalancers, nodePorts }, published: published.slice(0, publicAddressesMax) };
}

export interface AddressFollower {
  /**
   * If any of the given Services needs them, waits for the settings that say on which of the machine's addresses
   * Services are served. Otherwise a restarted proxy would briefly remove the rules of the previous process. The wait
   * ends after 10 s at the latest, and no additional addresses are then used (the setting `cluster`) until the settings
   * arrive.
   */
  prepare(services: readonly Service[]): Promise<void>;
  /**
   * Returns the additional addresses on which Services are served. The result is the same object until the addresses
   * change.
   */
  current(): FurtherAddresses;
}

interface FollowerOptions extends MachineAddresses {
  readonly client: ApiClient;
  readonly nodeClient: ApiClient;
  /** An informer for the Node that this proxy runs on. The caller must start it. */
  readonly ownNode: Informer<Node>;
  /** Called when the addresses that `current()` returns have changed. */
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

const checkEveryMs = 1_000;
/**
 * Maximum wait for the address settings. Without a limit, no Service would be served on a node that is not permitted to
 * read the settings.
 */
const syncTimeoutMs = 10_000;

export function followFurtherAddresses(group: TaskGroup, options: FollowerOptions): AddressFollower {
  const { onChange, clock, logger } = options;
  const { namespace, name } = addressSettings;
  const selection = { namespace, fieldSelector: `metadata.name=${name}` };
  const informer = createInformer(options.client, configMaps, { ...selection, clock, logger });
  let settings = parseAddressSettings(undefined);
  let present = readPresentAddresses();
  let choice = chooseAddresses(present, settings, options);

  const update = (): void => {
    try {
      present = readPresentAddresses();
    } catch (error) {
      logger.warn("failed to read the machine's addresses", { reason: errorMessageOf(error) });
    }
    const next = chooseAddresses(present, settings, options);
    if (deepEqual(next, choice)) return;
    choice = next;
    logger.info("the machine's additional addresses have changed", {
      loadBalancers: next.served.loadBalancers.join(),
      nodePorts: next.served.nodePorts.join(),
    });
    onChange();
  };
  const readSettings = (): void => {
    settings = parseAddressSettings(informer.list()[0]);
    for (const problem of settings.problems) logger.warn('ignoring an invalid address setting', { name, problem });
    update();
  };
  informer.onChange({ added: readSettings, updated: readSettings, deleted: readSettings });
  informer.start(group);

  const synced = new AbortController();
  group.run('further addresses', (signal) =>
    repeat(
      () => {
        update();
        return { delayMs: untilSharedMoment(clock, checkEveryMs) };
      },
      { clock, signal, periodMs: checkEveryMs, initialDelayMs: untilSharedMoment(clock, checkEveryMs) },
    ),
  );
  group.run('public addresses', async (signal) => {
    await informer.waitForSync(signal).finally(() => synced.abort());
    await keepAnnotation(() => choice.published, options, signal);
  });
  let waiting: Promise<void> | undefined;
  return {
    async prepare(services) {
      if (informer.hasSynced() || !services.some(({ spec }) => hasNodePorts(spec))) return;
      await (waiting ??= sleep(clock, syncTimeoutMs, synced.signal));
    },
    current: () => choice.served,
  };
}

/** Returns the machine's current IPv4 addresses, except those of interfaces that are down. */
function readPresentAddresses(): readonly string[] {
  const all = Object.values(networkInterfaces()).flatMap((infos = []) => infos);
  return all.flatMap(({ family, address }) => (family === 'IPv4' ? address : []));
}

/**
 * Keeps the Node's public addresses annotation equal to `published()` until the signal is aborted. Like the nftables
 * rules, the annotation is not removed when the proxy stops.
 */
async function keepAnnotation(
  published: () => readonly string[],
  { nodeClient, ownNode, clock, logger }: FollowerOptions,
  signal: AbortSignal,
): Promise<void> {
  const warning = { logger, message: 'failed to record the public addresses on the Node' };
  const round = async (): Promise<NextRound> => {
    const [node, wanted] = [ownNode.list()[0], published().join()];
    if (node && (node.metadata.annotations?.[publicAddressesAnnotation] ?? '') !== wanted) {
      const body = { metadata: { annotations: { [publicAddressesAnnotation]: wanted === '' ? null : wanted } } };
      await nodeClient
        .resource(nodes)
        .patch({ name: node.metadata.name }, { type: 'application/merge-patch+json', body }, { signal });
    }
    return { delayMs: untilSharedMoment(clock, checkEveryMs) };
  };
  await repeat(round, { clock, signal, periodMs: checkEveryMs, warning });
}
