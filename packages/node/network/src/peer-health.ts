/**
 * Detects from this machine which other nodes are down. The control plane takes several seconds to mark a node as lost,
 * and may be down itself.
 *
 * Once a second, this code connects to the probe address of every other node, which is the last address of its pod
 * CIDR. There the kernel answers with a TCP reset regardless of the state of Flotilla's processes. A node is suspected
 * if it has answered before and no longer does. A node that has never answered, such as a kubeadm node, is not
 * suspected. A false suspicion only unbalances the load, provided that the caller falls back to suspected endpoints
 * when it has no others.
 */
import { type Node, internalAddressOf, nodes, probeAddressIn } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import {
  type Clock,
  type Dial,
  type Logger,
  type Suspects,
  createTaskGroup,
  dialTcp,
  repeat,
  untilSharedMoment,
} from '@flotilla/base';
import { answersProbe } from './machine/probe.ts';

export interface PeerHealthOptions {
  readonly client: ApiClient;
  /** The name of this machine's own node, which is not probed. */
  readonly nodeName?: string | undefined;
  /** Opens the probe connections. Default: connects from this process's network namespace. */
  readonly dial?: Dial;
  readonly clock: Clock;
  readonly logger: Logger;
}

const periodMs = 1_000;

export function watchPeers({
  client,
  nodeName,
  dial = dialTcp,
  clock,
  logger,
}: PeerHealthOptions): Suspects & { close(): Promise<void> } {
  const informer = createInformer(client, nodes, { transform: placeOnly, clock, logger });
  /** Maps a node's name to whether it answered its last probe. A node that has never answered has no entry. */
  const answers = new Map<string, boolean>();
  const probing = new Set<string>();
  const listeners = new Set<() => void>();
  let suspects: ReadonlySet<string> = new Set();

  const publish = (): void => {
    const silent = informer.list().filter(({ metadata }) => answers.get(metadata.name) === false);
    suspects = new Set(silent.flatMap((node) => [node.metadata.name, internalAddressOf(node) ?? []].flat()));
    for (const listener of listeners) listener();
  };
  const probe = async ({ metadata: { name }, spec }: Node): Promise<void> => {
    const address = probeAddressIn(spec.podCIDRs);
    if (address === undefined || name === nodeName || probing.has(name)) return;
    probing.add(name);
    const isUp = await answersProbe(address, dial, clock);
    probing.delete(name);
    const wasUp = answers.get(name);
    if (isUp || wasUp !== undefined) answers.set(name, isUp);
    if (wasUp === undefined || wasUp === isUp) return;
    logger.info(isUp ? 'a node answers again' : 'a node does not answer; avoiding its endpoints', { node: name });
    publish();
  };

  const group = createTaskGroup();
  informer.onChange({
    deleted({ metadata }) {
      answers.delete(metadata.name);
      publish();
    },
  });
  informer.start(group);
  group.run('node probes', (signal) =>
    repeat(
      () => {
        const all = informer.list();
        if (all.length > 1) for (const node of all) void probe(node);
        return { delayMs: untilSharedMoment(clock, periodMs) };
      },
      { clock, signal, periodMs },
    ),
  );
  return {
    current: () => suspects,
    onChange: (listener) => void listeners.add(listener),
    close: () => group.close(),
  };
}

/**
 * Strips a Node down to its identity, pod CIDRs and addresses. Most of a Node is its images and conditions, which the
 * pod network does not need.
 */
export function placeOnly({ apiVersion, kind, metadata: { name, uid, resourceVersion }, spec, status }: Node): Node {
  return {
    apiVersion,
    kind,
    metadata: { name, uid, resourceVersion },
    spec: { podCIDRs: spec.podCIDRs },
    status: { addresses: status?.addresses },
  };
}
