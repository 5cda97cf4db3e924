/** Lists, deletes and pins the conntrack entries of this network namespace. Each call reads the kernel's table once. */
import { OperatingError, ipFamilyOf, ipNumber, ipText } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { perlProgram } from '../perl/programs.ts';
import { toolEnvironment } from '../tools.ts';

/** All UDP flows that go to one address and port, and are answered by one endpoint. */
export interface UdpFlows {
  readonly host: string;
  readonly port: number;
  readonly endpoint: { readonly address: string; readonly port: number };
}

/** Returns the UDP flows that involve one of the addresses. */
export async function listUdpFlows(addresses: readonly string[]): Promise<readonly UdpFlows[]> {
  return (await run('list', addresses.map(toHex))).map((line) => {
    const [host = '', port, address = '', endpointPort] = line.split(' ');
    return {
      host: fromHex(host),
      port: Number(port),
      endpoint: { address: fromHex(address), port: Number(endpointPort) },
    };
  });
}

export async function deleteUdpFlows(flows: readonly UdpFlows[]): Promise<void> {
  const keys = flows.map(
    ({ host, port, endpoint }) => `${toHex(host)} ${port} ${toHex(endpoint.address)} ${endpoint.port}`,
  );
  await run('delete', keys);
}

/** Deletes the entries in which one of the addresses is the client, or the server, also behind a Service. */
export async function deleteConnectionsOf(addresses: readonly string[]): Promise<void> {
  await run('delete', addresses.map(toHex));
}

/**
 * Lets masqueraded IPv4 connections survive a change of their route. The kernel deletes the entry of such a connection
 * when it leaves through another link, so each entry is replaced by one with the same, but fixed, source address.
 * @param addresses an entry is replaced if it leads to one of these addresses, or is masqueraded as one
 */
export async function pinMasqueradedConnections(addresses: readonly string[]): Promise<void> {
  await run('pin', addresses.map(toHex));
}

/** @throws OperatingError `CONNTRACK_FAILED` if the kernel refuses */
async function run(mode: 'list' | 'delete' | 'pin', keys: readonly string[]): Promise<readonly string[]> {
  if (keys.length === 0) return [];
  const command = ['perl', '-e', perlProgram('connections'), mode];
  const { code, stdout, stderr } = await runProgram(command, { env: toolEnvironment(), input: keys.join('\n') });
  if (code !== 0) throw new OperatingError('CONNTRACK_FAILED', stderr.trim() || 'the helper process was killed');
  return stdout.split('\n').slice(0, -1);
}

function toHex(address: string): string {
  return (ipNumber(address) ?? 0n).toString(16).padStart(ipFamilyOf(address) === 'IPv4' ? 8 : 32, '0');
}

function fromHex(hex: string): string {
  return ipText(BigInt(`0x${hex}`), hex.length === 8 ? 'IPv4' : 'IPv6');
}
