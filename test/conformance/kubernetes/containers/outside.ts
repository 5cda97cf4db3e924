/**
 * Simulates the network outside the test clusters: one address with a TCP server on port 8080, and a DNS server that
 * resolves `db.example.test`.
 */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Teardown } from '../../../support/cluster.ts';

export const outsideAddress = '192.0.2.1';

/**
 * The script that creates the IP address that stands for a host outside the cluster. It disables the ICMP rate limit,
 * so that every packet to an unreachable address gets an ICMP error.
 */
const setUp = `ip link set lo up
ip link add outside up type veth peer name beyond
ip link set beyond up
ip address add ${outsideAddress}/24 dev outside
echo 0 > /proc/sys/net/ipv4/icmp_ratemask`;

/**
 * Creates the IP address that stands for a host outside the cluster, and starts its TCP and DNS servers. The calling
 * process must be in its own network namespace.
 */
export async function openOutside(t: Teardown): Promise<void> {
  execFileSync('sh', ['-ec', setUp]);
  const server = createServer((socket) => socket.destroy()).listen(8080, outsideAddress);
  const names = createSocket('udp4', (query, { port, address }) => names.send(answer(query), port, address));
  names.bind(53, outsideAddress);
  t.teardown(() => {
    server.close();
    names.close();
  });
  await Promise.all([once(server, 'listening'), once(names, 'listening')]);
}

function answer(query: Buffer): Buffer {
  const question = query.subarray(12, query.indexOf(0, 12) + 5);
  const isKnown = question.toString('latin1').startsWith('\x02db\x07example\x04test\0');
  // The header has the DNS flags (NOERROR or NXDOMAIN) and the record counts. The record is an A record that maps the
  // queried name to 203.0.113.7.
  const [header, record] = isKnown
    ? ['81800001000100000000', 'c00c000100010000003c0004cb007107']
    : ['81830001000000000000', ''];
  return Buffer.concat([query.subarray(0, 2), Buffer.from(header, 'hex'), question, Buffer.from(record, 'hex')]);
}
