/**
 * Follows the addresses that a machine has besides the one of its node, and decides which of them serve LoadBalancers and node ports.
 * It also notes the public ones on the Node, from where the load balancer controller copies them into the status of Services.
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
  type TaskGroup,
  errorMessageOf,
  isInRanges,
  sleep,
  untilSharedMoment,
} from '@flotilla/base';
import type { FurtherAddresses } from './table/service-table.ts';

/** The addresses that the administrator has named. */
export interface NamedAddresses {
  /** The addresses at which clients outside reach this machine, for example through NAT. */
  readonly externalAddresses: readonly string[];
  /** The cluster's virtual address. It serves LoadBalancers while this machine has it. */
  readonly virtualAddress?: string | undefined;
}

interface MachineAddresses extends NamedAddresses {
  /** The node's addresses in the cluster, which always serve. */
  readonly nodePortAddresses: readonly string[];
  /** The cluster's pod CIDRs. The machine's addresses in them belong to the pod network. */
  readonly clusterRanges: readonly string[];
}

interface AddressChoice {
  readonly served: FurtherAddresses;
  /** The value of `publicAddressesAnnotation`, as a list. */
  readonly published: readonly string[];
}

/** @param present all addresses that the machine has now */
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
   * Resolves when the settings are known, if one of the Services depends on them. A proxy that restarts would otherwise remove its
   * predecessor's rules for a moment. After 10 s it resolves anyway, and the settings count as `cluster` until they are known.
   */
  prepare(services: readonly Service[]): Promise<void>;
  /** Returns the same object for as long as the addresses stay the same. */
  current(): FurtherAddresses;
}

interface FollowerOptions extends MachineAddresses {
  readonly client: ApiClient;
  /** Watches this proxy's own Node. The caller starts it. */
  readonly ownNode: Informer<Node>;
  /** Called when `current` returns other addresses. */
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

const checkEveryMs = 1_000;
/** The Services must not wait for ever for settings that this node may not read, as when its servers have not been upgraded. */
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
    logger.info("the machine's further addresses have changed", {
      loadBalancers: next.served.loadBalancers.join(),
      nodePorts: next.served.nodePorts.join(),
    });
    onChange();
  };
  const readSettings = (): void => {
    settings = parseAddressSettings(informer.list()[0]);
    for (const problem of settings.problems) logger.warn('ignoring a setting for addresses', { name, problem });
    update();
  };
  informer.onChange({ added: readSettings, updated: readSettings, deleted: readSettings });
  informer.start(group);

  const synced = new AbortController();
  group.run('further addresses', async (signal) => {
    while (!signal.aborted) {
      await sleep(clock, untilSharedMoment(clock, checkEveryMs), signal);
      update();
    }
  });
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

/** Leaves out the addresses of interfaces that are down. */
function readPresentAddresses(): readonly string[] {
  const all = Object.values(networkInterfaces()).flatMap((infos = []) => infos);
  return all.flatMap(({ family, address }) => (family === 'IPv4' ? address : []));
}

/** Runs until the signal is aborted. The annotation outlives the proxy, as its rules do. */
async function keepAnnotation(
  published: () => readonly string[],
  { client, ownNode, clock, logger }: FollowerOptions,
  signal: AbortSignal,
): Promise<void> {
  let failure: string | undefined;
  for (; !signal.aborted; await sleep(clock, untilSharedMoment(clock, checkEveryMs), signal)) {
    const [node, wanted] = [ownNode.list()[0], published().join()];
    if (!node || (node.metadata.annotations?.[publicAddressesAnnotation] ?? '') === wanted) continue;
    const body = { metadata: { annotations: { [publicAddressesAnnotation]: wanted === '' ? null : wanted } } };
    const reason = await client
      .resource(nodes)
      .patch({ name: node.metadata.name }, { type: 'application/merge-patch+json', body }, { signal })
      .then(() => undefined, errorMessageOf);
    if (reason !== undefined && reason !== failure && !signal.aborted)
      logger.warn('failed to note the public addresses on the Node', { reason });
    failure = reason;
  }
}
