/** Defines what a node publishes about its end of the WireGuard tunnel between machines. */
import { isIPv4 } from 'node:net';
import { ipNumber, isRecord } from '@flotilla/base';
import type { Annotation } from '../metadata-keys.ts';
import type { Node } from '../object.ts';

/** A node's `TunnelReport`. */
export const tunnelAnnotation = 'flotilla.dev/tunnel' satisfies Annotation<{
  on: 'Node';
  value: 'json';
  writer: 'node';
  isPublic: false;
}>;

/**
 * The stages through which a node switches from VXLAN to the tunnel, in their order.
 * - `unable`: it has no tunnel, and says why.
 * - `accepting`: it accepts packets from the tunnel, but still sends through VXLAN.
 * - `proved`: it has also completed a handshake with every node that it reaches directly.
 * - `sending`: it sends only through the tunnel.
 */
const tunnelStages = ['unable', 'accepting', 'proved', 'sending'] as const;
export type TunnelStage = (typeof tunnelStages)[number];

export interface TunnelReport {
  readonly stage: TunnelStage;
  /** The node's WireGuard key, in base64. The API server lets no other node publish it. */
  readonly publicKey?: string | undefined;
  /**
   * The IPv4 address at which the other machines reach this one. The API server accepts it only in a request that comes
   * from that address. Absent if the machine is behind NAT.
   */
  readonly address?: string | undefined;
  /** Further addresses of a server, which workers behind NAT may dial. */
  readonly externalAddresses?: readonly string[] | undefined;
  /** The names of some nodes that don't answer through the tunnel. In the stage `sending`, only servers are listed. */
  readonly unreached?: readonly string[] | undefined;
  /** The reason for the stage `unable`, or why the rest of the report is outdated. */
  readonly problem?: string | undefined;
}

/** Accepts only the one base64 form of 32 bytes, so that equal keys have equal texts. */
export const isWireguardKey = (text: string): boolean => /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/.test(text);

const reportMaxLength = 4_096;

/** Returns a node's report, or undefined if it has none or a malformed one. */
export function readTunnelReport({ metadata }: Node): TunnelReport | undefined {
  const text = metadata.annotations?.[tunnelAnnotation];
  if (text === undefined || text.length > reportMaxLength) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return isTunnelReport(value) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function isTunnelReport(value: unknown): value is TunnelReport {
  if (!isRecord(value)) return false;
  const { stage, publicKey, address, externalAddresses = [], unreached = [], problem = '' } = value;
  const areTexts = (list: unknown, isValid: (text: string) => boolean = () => true): boolean =>
    Array.isArray(list) && list.every((text) => typeof text === 'string' && isValid(text));
  return (
    tunnelStages.some((known) => known === stage) &&
    (publicKey === undefined || areTexts([publicKey], isWireguardKey)) &&
    (address === undefined || areTexts([address], isIPv4)) &&
    areTexts(externalAddresses, (one) => ipNumber(one) !== undefined) &&
    areTexts(unreached) &&
    areTexts([problem])
  );
}

/** The label of a server's Node. A kubelet may not set it. */
export const serverLabel = 'node-role.kubernetes.io/control-plane';

export function isServerNode({ metadata }: Node): boolean {
  return metadata.labels?.[serverLabel] !== undefined;
}

/** Returns true if the cluster has switched to the tunnel. Only servers are believed. */
export function hasSwitchedToTunnel(nodes: readonly Node[]): boolean {
  return nodes.some((node) => isServerNode(node) && readTunnelReport(node)?.stage === 'sending');
}
