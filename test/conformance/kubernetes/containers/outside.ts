/** The network outside the clusters: one address with a TCP server on port 8080 and a name server that knows `db.example.test`. */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Teardown } from '../../../e2e/support/cluster.ts';

export const outsideAddress = '192.0.2.1';

/** Without the rate limit, each packet to an unreachable address gets its ICMP error. */
const setUp = `ip link set lo up
ip link add outside up type veth peer name beyond
ip link set beyond up
ip address add ${outsideAddress}/24 dev outside
echo 0 > /proc/sys/net/ipv4/icmp_ratemask`;

/** The caller must have a network namespace of its own. */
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
  // Flags (NOERROR or NXDOMAIN) and counts; an A record for the question's name, with 203.0.113.7.
  const [header, record] = isKnown
    ? ['81800001000100000000', 'c00c000100010000003c0004cb007107']
    : ['81830001000000000000', ''];
  return Buffer.concat([query.subarray(0, 2), Buffer.from(header, 'hex'), question, Buffer.from(record, 'hex')]);
}
