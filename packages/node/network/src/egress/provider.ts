/** The interface between `egress.ts` and the egress providers: slirp4netns, pasta and the built-in proxy. */
import { type Clock, type Dial, type IpFamily, type Logger, maxFileDescriptors } from '@flotilla/base';

/** The network namespace that is the nodes' default gateway. */
export interface GatewayNamespace {
  /** Path of the network namespace. */
  readonly network: string;
  /**
   * The `nsenter` arguments that enter the user namespace which owns the gateway's network namespace. Empty for root.
   */
  readonly enterUser: readonly string[];
  /** Runs a shell script in the gateway's network namespace, with `args` as $1, $2 and so on. */
  run(script: string, args: readonly string[]): Promise<void>;
  readonly dial: Dial;
}

/** The egress limits that apply to each pod, identified by its source address. */
export interface EgressLimits {
  /** The maximum number of open TCP connections. Further connections are refused. */
  readonly connections: number;
  readonly udpFlows: number;
}

/**
 * Returns the default limits: a sixteenth of the file descriptor limit each for TCP and UDP. A TCP connection uses two
 * descriptors in the built-in proxy, so one pod can use less than a fifth of all descriptors.
 */
export function defaultEgressLimits(): EgressLimits {
  const share = Math.floor(maxFileDescriptors() / 16);
  return { connections: Math.min(share, 4096), udpFlows: Math.min(share, 1000) };
}

export interface ProviderContext {
  readonly gateway: GatewayNamespace;
  readonly family: IpFamily;
  /** The CIDRs of this family that are never forwarded. */
  readonly internal: readonly string[];
  readonly limits: EgressLimits;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface RunningProvider {
  /** Resolves, with the reason, when the provider's process has exited. */
  readonly ended: Promise<string>;
  close(): Promise<void>;
}

/**
 * Starts an egress provider, replacing the nftables rules and routes of any earlier one. If the provider does not work
 * on this machine, it rejects and leaves no process running.
 */
export type Provider = (context: ProviderContext) => Promise<RunningProvider>;
