/** Decides for `flotilla join` whether the machine is behind NAT, and checks that it can join from there. */
import { type Node, hasSwitchedToTunnel } from '@flotilla/api';
import type { MachineRecord } from '@flotilla/cluster';
import type { MachineContext } from '../context.ts';
import { ownAddresses } from '../system/addresses.ts';
import type { ClusterInfo } from '../trust/cluster-info.ts';
import { httpsCall } from '../trust/https-call.ts';
import { throwOnProblems } from './preflight.ts';

/**
 * Asks a server from which address it sees this machine, and marks a worker as behind NAT if that is none of its
 * own, or if only an external address of the server has answered.
 * @throws OperatingError `PREFLIGHT_FAILED` if the machine is a server behind NAT
 */
export async function detectNat(
  record: MachineRecord,
  { server, authority, isExternal }: ClusterInfo & { readonly isExternal: boolean },
  { signal, report }: MachineContext,
): Promise<MachineRecord> {
  // A server of 0.2.0 does not tell.
  const { source = record.address } = await httpsCall({ url: `${server}/livez?source`, authority, signal });
  const isDirect = source === record.address || (await ownAddresses()).some(({ address }) => address === source);
  const sight = `the cluster sees this machine at ${source}, and not at ${record.address}`;
  if (record.role === 'server' && (!isDirect || record.isBehindNat)) {
    const rule = 'servers must reach each other directly, by IPv4 and without NAT. Join this machine as a worker';
    throwOnProblems([isDirect ? rule : `${sight}: ${rule}`]);
  }
  // Other CNI plugins may have their own way through NAT.
  if ((isDirect && !isExternal) || record.ignoresCni === false) return record;
  report(
    `${isDirect ? "this machine does not reach the servers' own addresses" : sight}, so it joins from behind NAT, and needs no open port`,
  );
  return { ...record, isBehindNat: true };
}

/** Checks that the cluster of these servers can take a worker behind NAT. */
export function natProblems({ isBehindNat, ignoresCni }: MachineRecord, servers: readonly Node[]): readonly string[] {
  if (!isBehindNat || (hasSwitchedToTunnel(servers) && ignoresCni)) return [];
  return [
    ignoresCni
      ? 'a worker behind NAT needs WireGuard, which this cluster does not use: unless trustedNetwork is set, `flotilla status` on a server says why'
      : "a worker behind NAT needs Flotilla's own pod network: leave out --cni-plugins",
  ];
}
