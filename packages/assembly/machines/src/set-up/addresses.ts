/**
 * Contains the steps of `init`, `join` and `restore` that check and publish the addresses at which users reach a
 * cluster.
 */
import { readFileSync } from 'node:fs';
import { addressSettings, configMaps, isServableAddress, leases, publicAddressesMax } from '@flotilla/api';
import { type MachineRecord, certificateFiles, waitUntil } from '@flotilla/cluster';
import { isInRanges } from '@flotilla/base';
import { type ClusterClients, withClients } from '../clients/clients.ts';
import type { MachineContext } from '../context.ts';
import { machinePorts } from '../spec.ts';
import { assignedAddresses } from '../system/addresses.ts';
import { httpsCall } from '../trust/https-call.ts';
import { addressesBeside } from '../virtual-address/checks.ts';
import { leaseNotes, virtualAddressLease } from '../virtual-address/lease.ts';
import { throwOnProblems } from './preflight.ts';

const isServableIpv6 = (address: string): boolean => isInRanges(address, ['2000::/3', 'fc00::/7']);

export function externalAddressProblems(addresses: readonly string[] = []): readonly string[] {
  if (addresses.length > publicAddressesMax)
    return [`--external-address may be given at most ${publicAddressesMax} times`];
  return addresses
    .filter((address) => !isServableAddress(address) && !isServableIpv6(address))
    .map((address) => `--external-address ${address} is not an IP address at which clients can reach a machine`);
}

/**
 * Checks that a joining machine does not already have the cluster's virtual address, and warns if a server is outside
 * that address's subnet.
 * @throws OperatingError `PREFLIGHT_FAILED` if the machine has the virtual address
 */
export async function checkBesideVirtualAddress(record: MachineRecord, { report }: MachineContext): Promise<void> {
  const { virtualAddress } = record.settings;
  if (virtualAddress === undefined) return;
  const assigned = await assignedAddresses();
  const own = assigned.find(({ address }) => address === virtualAddress);
  throwOnProblems(
    own ? [`${virtualAddress} on ${own.interface} is the cluster's virtual address: give this machine another`] : [],
  );
  if (record.role === 'server' && addressesBeside(virtualAddress, assigned).length === 0)
    report(
      `warning: this server is not in the subnet of the virtual address ${virtualAddress}, and will never hold it`,
    );
}

/**
 * Configures a new cluster to serve LoadBalancer Services on all addresses, and waits until the API responds at the
 * virtual address. A restored cluster keeps the setting from its backup, so that a restore exposes nothing new.
 */
export async function publishAddresses(record: MachineRecord, context: MachineContext): Promise<void> {
  if (record.origin !== 'init') return;
  const { signal, report } = context;
  if (record.backupId === undefined) {
    // The patch fails until the server has created the ConfigMap, so it is retried.
    const all = { type: 'application/merge-patch+json', body: { data: { loadBalancers: 'all' } } } as const;
    const patch = ({ api }: ClusterClients) => api.resource(configMaps).patch(addressSettings, all, { signal });
    await waitUntil(context, async () => void (await withClients(context, record, patch)));
  }
  const { virtualAddress } = record.settings;
  if (virtualAddress === undefined) return;
  const authority = readFileSync(certificateFiles(context.state.pki, 'ca').certificate, 'utf8');
  const url = `https://${virtualAddress}:${machinePorts.api}/readyz`;
  const whatIsMissing = async (): Promise<string | undefined> => {
    const lease = await withClients(context, record, ({ api }) =>
      api.resource(leases).get(virtualAddressLease, { signal }),
    );
    const rival = lease.metadata.annotations?.[leaseNotes.rival];
    if (rival !== undefined)
      return `the machine with the hardware address ${rival} answers for the virtual address ${virtualAddress}`;
    const isReady = await httpsCall({ url, authority, signal }).then(
      ({ status }) => status === 200,
      () => false,
    );
    return isReady ? undefined : `the API does not answer at the virtual address ${virtualAddress}`;
  };
  await waitUntil(context, whatIsMissing);
  report(`the API answers at the virtual address ${virtualAddress}`);
}
