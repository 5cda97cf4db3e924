/**
 * Checks that a server holds the cluster's virtual address, and that no other machine on the network is using that
 * address.
 */
import { type Finding, type Lease, configMaps, leases } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { CheckContext } from '@flotilla/status';
import { machinePorts } from '../spec.ts';
import { flotillaConfig } from '../trust/cluster-info.ts';
import { httpsCall } from '../trust/https-call.ts';
import { leaseDurationMs, leaseNotes, virtualAddressLease } from '../virtual-address/lease.ts';

/**
 * The age at which the virtual address's Lease counts as expired. It includes 30 s for the clock skew between machines
 * that `join` allows.
 */
const staleAfterMs = leaseDurationMs + 30_000;

interface Observation {
  readonly lease: Lease | undefined;
  /**
   * Why the API does not respond at the virtual address. Undefined if it responds, or if this machine cannot test it.
   */
  readonly unreachable: string | undefined;
  readonly nowMs: number;
}

export function virtualAddressFindings(
  address: string,
  { lease, unreachable, nowMs }: Observation,
): readonly Finding[] {
  const found = (cause: string, remedy: string): readonly Finding[] => [
    { code: 'virtual-address', subject: 'cluster', cause, remedy },
  ];
  const { holderIdentity: holder = '', renewTime = '' } = lease?.spec ?? {};
  const isHeld = holder !== '' && nowMs - Date.parse(renewTime) < staleAfterMs;
  const rival = lease?.metadata.annotations?.[leaseNotes.rival];
  if (isHeld && rival !== undefined) {
    const cause = `the machine with the hardware address ${rival} answers for the virtual address ${address}, which belongs to ${holder}`;
    return found(cause, 'give that machine another address, and keep DHCP servers from handing this one out');
  }
  const remedy =
    "bring back a server of the address's subnet; `logs/supervisor.log` in its state directory says why it can't hold it";
  if (!isHeld) return found(`no server holds the virtual address ${address}`, remedy);
  if (unreachable === undefined) return [];
  return found(
    `the API does not answer at the virtual address ${address}, which ${holder} held last (${unreachable})`,
    remedy,
  );
}

export async function checkVirtualAddress({
  api,
  clock,
  signal,
  triesKubeletPorts,
}: CheckContext): Promise<readonly Finding[]> {
  const settings = await unlessNotFound(api.resource(configMaps).get(flotillaConfig, { signal }));
  const { virtualAddress: address = '' } = settings?.data ?? {};
  if (address === '') return [];
  const lease = await unlessNotFound(api.resource(leases).get(virtualAddressLease, { signal }));
  // The address is probed only from a server, because other machines may have no route to it. The certificate is not
  // verified, because the request carries no secrets.
  const url = `https://${address}:${machinePorts.api}/livez`;
  const unreachable = triesKubeletPorts
    ? await httpsCall({ url, authority: undefined, signal }).then(() => undefined, errorMessageOf)
    : undefined;
  return virtualAddressFindings(address, { lease, unreachable, nowMs: clock.wallMs() });
}
