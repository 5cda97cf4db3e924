/**
 * Measures how a flood of list requests from one user affects the latency of node Lease renewals and leader election
 * renewals on the same API server.
 */
import { PassThrough } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { createApiClient } from '@flotilla/api-client';
import { assert } from '@flotilla/base';
import { summarizeSamples } from '../statistics.ts';
import { checked, fill } from './load.ts';
import type { Caller, OwnServers } from './own-servers.ts';
import { printResult } from './printed-results.ts';

const configMaps = '/api/v1/namespaces/default/configmaps';
const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const flooders = 100;

interface Renewer {
  readonly name: string;
  renew(): Promise<void>;
  close(): void;
}

/**
 * Floods an API server with list requests, and prints the renewal latencies without and during the flood.
 * @param reader the user who sends the flood; must be allowed to list ConfigMaps
 */
export async function measureFlood(
  servers: OwnServers,
  reader: Caller,
  { lists, seconds }: Readonly<Record<'lists' | 'seconds', number>>,
): Promise<void> {
  await fill({ connect: servers.admin.connect, path: configMaps }, 500, (i) =>
    JSON.stringify({ metadata: { name: `listed-${i}` }, data: { text: 'x'.repeat(1_000) } }),
  );
  const renewers = [await nodeLease(servers), await election(servers)];
  const during = (work: Promise<unknown>) => Promise.all(renewers.map((one) => renewalsDuring(one, work)));
  const atRest = await during(sleep(seconds * 1_000));

  const answers = new Map([200, 429].map((code) => [code, 0]));
  const connections = await Promise.all(Array.from({ length: flooders }, () => reader.connect()));
  const flood = connections.map(async (connection) => {
    for (let sent = 0; sent < lists / flooders; sent++) {
      const { code } = await connection.send('GET', `${configMaps}?limit=500`);
      answers.set(code, (answers.get(code) ?? 0) + 1);
    }
    connection.close();
  });
  const beside = await during(Promise.all(flood));
  const counts = Array.from(answers, ([code, count]) => `${count} × ${code}`).join(', ');
  printResult(`answers to ${lists} lists of 500 by one user: ${counts}\n`);
  for (const [i, renewer] of renewers.entries()) {
    printResult(`renewal of ${renewer.name}: at rest ${atRest[i]}; beside the lists ${beside[i]}\n`);
    renewer.close();
  }
}

async function nodeLease(servers: OwnServers): Promise<Renewer> {
  const node = await servers.callerAs({ commonName: 'system:node:node-1', organization: 'system:nodes' });
  const connection = await node.connect();
  await checked(connection.send('POST', leases, JSON.stringify({ metadata: { name: 'node-1' } })));
  return {
    name: "a node's lease",
    renew() {
      const patch = JSON.stringify({ spec: { renewTime: new Date().toISOString().replace('Z', '000Z') } });
      return checked(connection.send('PATCH', `${leases}/node-1`, patch, 'application/merge-patch+json'));
    },
    close: () => connection.close(),
  };
}

/**
 * Wins the leader election as kube-scheduler, and returns a Renewer that renews the election lease over a single gRPC
 * stream.
 */
async function election(servers: OwnServers): Promise<Renewer> {
  const { tls } = await servers.callerAs({ commonName: 'system:kube-scheduler' });
  const client = createApiClient({
    transport: 'grpc',
    grpcEngine: 'builtin',
    server: `https://${servers.endpoints[0]}`,
    tls,
  });
  const { elections } = client.transport;
  assert(elections !== undefined, 'gRPC has elections');
  const { lease } = await elections.grant(60, {});
  await elections.campaign({ name: 'kube-scheduler', identity: 'bench', lease }, {});
  const ticks = new PassThrough({ objectMode: true });
  const answers = elections.keepAlive(lease, ticks, {})[Symbol.asyncIterator]();
  return {
    name: 'an election',
    async renew() {
      ticks.write(true);
      const answer = await answers.next();
      if (answer.done === true || answer.value === 0) throw new Error('the leader has lost its lease');
    },
    close() {
      ticks.end();
      client.close();
    },
  };
}

/** Renews the lease repeatedly until `work` resolves. Returns the median and maximum renewal latency as text. */
async function renewalsDuring(renewer: Renewer, work: Promise<unknown>): Promise<string> {
  const ended = work.then(() => true);
  const times: number[] = [];
  do {
    const startMs = performance.now();
    await renewer.renew();
    times.push(performance.now() - startMs);
  } while (!(await Promise.race([ended, sleep(20, false)])));
  const { median, max } = summarizeSamples(times);
  return `${median.toFixed(1)} ms (at most ${max.toFixed(0)})`;
}
