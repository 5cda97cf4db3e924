/** The choice of the runtime for a cluster's pods: a sandbox where this machine lets its user have one, else plain processes. */
import { type Clock, type Logger, OperatingError } from '@flotilla/base';
import { endKeptNamespaces } from '@flotilla/runtime';
import type { ClusterConfig } from '../config/cluster-config.ts';
import type { StateDirectory } from '../state/state-directory.ts';
import { type ClusterNetwork, loopbackNetwork, worldNetwork } from './cluster-network.ts';
import { type ClusterWorld, isWorld, openClusterWorld } from './cluster-world.ts';

export interface PodRuntime {
  readonly network: ClusterNetwork;
  /** Undefined where pods are plain processes. */
  readonly world: ClusterWorld | undefined;
  /** A sentence for people, without its full stop: which isolation pods have, and how to get more. */
  readonly summary: string;
  /** Advice on how to give pods a sandbox, when the sandbox was tried and failed. */
  readonly advice?: string;
}

export interface RuntimeChoiceOptions {
  readonly config: ClusterConfig;
  readonly state: StateDirectory;
  readonly clock: Clock;
  readonly logger: Logger;
}

const plain = 'pods are plain processes that share this machine’s ports and files';

/** @throws OperatingError `SANDBOX_UNAVAILABLE` when the config needs a sandbox and there can be none */
export async function chooseRuntime({ config, ...options }: RuntimeChoiceOptions): Promise<PodRuntime> {
  if (config.runtime === 'process') {
    await endKeptNamespaces(options.state.keptWorld, options.clock);
    return { network: loopbackNetwork(config), world: undefined, summary: plain };
  }
  const network = worldNetwork(config);
  const found = await openClusterWorld({ ...options, network, keepsPods: config.nodes.keepPods });
  if (isWorld(found)) {
    const summary = 'pods have a network, files and processes of their own';
    return { network, world: found, summary: found.limits === undefined ? summary : `${summary}; ${found.limits}` };
  }
  const { reason, remedy } = found;
  if (config.runtime === 'sandbox' || config.dualStack) {
    throw new OperatingError(
      'SANDBOX_UNAVAILABLE',
      `${config.dualStack ? 'dualStack: true' : 'runtime: sandbox'}: a trial pod did not start: ${reason}; ${remedy}`,
    );
  }
  const summary = `${plain}: a sandbox did not start (${reason}). To have one, ${remedy}`;
  return { network: loopbackNetwork(config), world: undefined, summary, advice: `for a sandbox, ${remedy}` };
}
