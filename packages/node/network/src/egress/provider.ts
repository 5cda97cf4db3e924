/** The seam between egress and the programs that provide it. */
import { type Clock, type Dial, type IpFamily, type Logger, maxFileDescriptors } from '@flotilla/base';

/** The network namespace that is the nodes' default gateway. */
export interface GatewayNamespace {
  /** Path of the network namespace. */
  readonly network: string;
  /** `nsenter` arguments for the user namespace that owns it; empty for root. */
  readonly enterUser: readonly string[];
  /** Runs a shell script in it, with `args` as $1, $2 and so on. */
  run(script: string, args: readonly string[]): Promise<void>;
  readonly dial: Dial;
}

/** Limits for each source address. */
export interface EgressLimits {
  /** More TCP connections are refused. */
  readonly connections: number;
  readonly udpFlows: number;
}

/** A connection costs the built-in proxy two descriptors, so one pod gets less than a fifth of them in all. */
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
  /** Resolves with the reason when its process has exited. */
  readonly ended: Promise<string>;
  close(): Promise<void>;
}

/** Replaces the rules and routes of an earlier provider. Rejects, leaving no process, if it does not work on this machine. */
export type Provider = (context: ProviderContext) => Promise<RunningProvider>;
