/**
 * A machine's own evidence of which nodes are down. The control plane needs several seconds to give a node up, and may be down itself.
 *
 * Each second it connects to every other node's probe address, whose kernel answers with a reset whatever Flotilla does there. A node is
 * suspected if it has answered before and now does not; one that never has, such as a kubeadm node, is not. A wrong suspicion costs
 * nothing but balance, as long as the user of the evidence falls back to suspected endpoints when it has no others.
 */
import { type Node, internalAddressOf, nodes, probeAddressIn } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import {
  type Clock,
  type Dial,
  type Logger,
  type Suspects,
  errorCodeOf,
  createTaskGroup,
  dialTcp,
  sleep,
  untilSharedMoment,
} from '@flotilla/base';

export interface PeerHealthOptions {
  readonly client: ApiClient;
  /** This machine's node, which is not probed. */
  readonly nodeName?: string | undefined;
  /** Default: from this process's network. */
  readonly dial?: Dial;
  readonly clock: Clock;
  readonly logger: Logger;
}

const periodMs = 1_000;
/** Long enough for the kernel to repeat a lost SYN once. */
const timeoutMs = 1_500;
/** `discard`. Nothing listens at a probe address. */
const probePort = 9;

/** Whether a packet gets to a probe address and back. */
export async function answersProbe(address: string, dial: Dial, clock: Clock): Promise<boolean> {
  const over = new AbortController();
  // The second timer lets an answer through that arrived while this process was stalled.
  const timer = clock.after(timeoutMs, () => clock.after(1, () => over.abort()));
  try {
    (await dial({ host: address, port: probePort }, { signal: over.signal })).destroy();
    return true;
  } catch (error) {
    return errorCodeOf(error) === 'ECONNREFUSED';
  } finally {
    timer.cancel();
  }
}

export function watchPeers({
  client,
  nodeName,
  dial = dialTcp,
  clock,
  logger,
}: PeerHealthOptions): Suspects & { close(): Promise<void> } {
  const informer = createInformer(client, nodes, { transform: placeOnly, clock, logger });
  /** Node name → whether its last probe was answered. A node that has never answered is absent. */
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
  group.run('node probes', async (signal) => {
    while (!signal.aborted) {
      const all = informer.list();
      if (all.length > 1) for (const node of all) void probe(node);
      await sleep(clock, untilSharedMoment(clock, periodMs), signal);
    }
  });
  return {
    current: () => suspects,
    onChange: (listener) => void listeners.add(listener),
    close: () => group.close(),
  };
}

/** Most of a Node is its images and conditions, which the pod network does not need. */
export function placeOnly({ apiVersion, kind, metadata: { name, uid, resourceVersion }, spec, status }: Node): Node {
  return {
    apiVersion,
    kind,
    metadata: { name, uid, resourceVersion },
    spec: { podCIDRs: spec.podCIDRs },
    status: { addresses: status?.addresses },
  };
}
