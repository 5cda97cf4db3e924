/**
 * Tests Ingresses and the ingress controller's process in a cluster of several machines. The Deployment and the Service
 * `web` must exist.
 */
import { writeFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { ingresses, services } from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import { type Machine, type MachineCluster, eventually } from './machines.ts';
import { type Kubectl, namespace, webPort } from './web-workload.ts';

interface IngressBench extends MachineCluster {
  readonly kubectl: Kubectl;
  /** The addresses of all nodes. */
  readonly addresses: readonly string[];
  /** Returns the page at a URL as soon as it is served. */
  readonly fetch: (url: string, ...curlFlags: readonly string[]) => Promise<string>;
}

export async function testIngress(t: Test, bench: IngressBench): Promise<void> {
  const { hosts, api, kubectl, fetch, addresses } = bench;
  const backend = { service: { name: 'web', port: { number: webPort } } };
  await t.test('every node serves Ingresses at port 80', async (t) => {
    const spec = { defaultBackend: backend };
    await kubectl.apply({ apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata: { name: 'web' }, spec });
    for (const address of addresses) t.match(await fetch(address), /^[awx]$/);
    await eventually("the Ingress lists the nodes' addresses", async () => {
      const { status } = await api.resource(ingresses).get({ namespace, name: 'web' });
      return status?.loadBalancer?.ingress?.map(({ ip }) => ip).join() === addresses.join();
    });
  });

  await t.test('each server runs the ingress controller in a process of its own, and a worker does not', async (t) => {
    for (const server of bench.servers) {
      await eventually(`${server.host.name} runs it`, async () => server.processOf('ingress')?.state === 'ready');
      t.not(server.processOf('ingress')?.pid, server.processOf('agent')?.pid);
    }
    t.equal(bench.worker.processOf('ingress'), undefined);
  });

  await t.test(
    'an open connection to the ingress controller survives a restart of the node agent, and the controller is restarted if it is killed',
    fullSizeOnly,
    (t) => testRestarts(t, bench),
  );

  await t.test(
    "every node serves Ingresses at port 443, with the TLS certificate from the Ingress's Secret",
    async (t) => {
      const { certificate, key } = await makeCertificate({
        subject: { commonName: 'web.test' },
        purpose: { type: 'self-signed-server', hosts: ['web.test'] },
        notBefore: new Date(0),
        notAfter: new Date(Date.now() + 86_400_000),
      });
      const metadata = { name: 'secure' };
      const spec = {
        tls: [{ hosts: ['web.test'], secretName: 'secure' }],
        rules: [{ host: 'web.test', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
      };
      await kubectl.apply(
        {
          apiVersion: 'v1',
          kind: 'Secret',
          metadata,
          type: 'kubernetes.io/tls',
          stringData: { 'tls.crt': certificate, 'tls.key': key },
        },
        { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata, spec },
      );
      const authority = `${hosts.directory}/web.crt`;
      writeFileSync(authority, certificate);
      for (const address of addresses)
        t.match(
          await fetch('https://web.test', '--cacert', authority, '--resolve', `web.test:443:${address}`),
          /^[awx]$/,
        );
      await kubectl('delete', '--ignore-not-found', 'ingress', 'secure');
    },
  );

  await t.test(
    'disabling or enabling the ingress add-on on one server takes effect on all machines',
    fullSizeOnly,
    async (t) => {
      const [a, b] = bench.servers;
      const untilPortIsFree = () =>
        eventually('port 80 is free again', async () => {
          const { items } = await api.resource(services).list({ namespace: 'kube-system' });
          return !items.some(({ spec: { type } }) => type === 'LoadBalancer');
        });
      await a.host.sh('flotilla addons disable ingress');
      t.match(await b.host.sh('flotilla addons list'), /^ingress +disabled/m);
      await untilPortIsFree();
      for (const { host, processOf } of bench.servers) {
        await eventually(`${host.name} has no ingress process`, async () => processOf('ingress') === undefined);
        await eventually(
          `${host.name} has stopped listening`,
          async () => (await host.sh('ss -Htln sport = :10080')) === '',
        );
      }
      await b.host.sh('flotilla addons enable ingress');
      for (const address of addresses) t.match(await fetch(address), /^[awx]$/);
      await kubectl('delete', '--ignore-not-found', 'ingress', 'web');
      await untilPortIsFree();
    },
  );
}

async function testRestarts(t: Test, { hosts, servers: [, server], fetch }: IngressBench): Promise<void> {
  const { address } = server.host;
  await fetch(address);
  const connection = await hosts.sockets.dial({ host: address, port: 80 });
  const request = (connectionHeader: string): string =>
    `GET / HTTP/1.1\r\nhost: any.test\r\nconnection: ${connectionHeader}\r\n\r\n`;
  connection.write(request('keep-alive'));
  const answers = text(connection);
  await killAndAwaitRestart(server, 'agent');
  connection.write(request('close'));
  t.equal((await answers).match(/HTTP\/1.1 200 /g)?.length, 2);

  await killAndAwaitRestart(server, 'ingress');
  t.match(await fetch(address), /^[awx]$/);
}

async function killAndAwaitRestart({ host, processOf }: Machine, component: string): Promise<void> {
  const pid = processOf(component)?.pid;
  await host.sh('kill -9 "$1"', String(pid));
  await eventually(`${component} is back`, async () => {
    const current = processOf(component);
    return current?.state === 'ready' && current.pid !== pid;
  });
}
