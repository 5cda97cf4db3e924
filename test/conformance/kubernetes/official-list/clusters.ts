/** Starts the cluster that the scenarios share: Flotilla on two machines, or the real Kubernetes with one node. */
import { readFileSync, writeFileSync } from 'node:fs';
import { loadKubeconfig } from '@flotilla/api-client';
import type { Test } from 'tap';
import { allReal } from '../../../differential/swap/cells.ts';
import { startMixedCluster } from '../../../differential/swap/cluster.ts';
import { printedJoinString, startMachine, stateDirectory } from '../../../e2e/machines/machines.ts';
import { adminKubeconfig } from '../../../support/control-plane/control-plane.ts';
import type { Host } from '../../../support/hosts/host.ts';
import { type Hosts, openHosts } from '../../../support/hosts/hosts.ts';

async function connect(hosts: Hosts, server: Host, kubeconfig: string, nodes: readonly [Host, Host]) {
  const { tls } = await loadKubeconfig(server.path(kubeconfig));
  const port = await hosts.forward({ host: server.address, port: 6443 });
  const pem = (value: string | Uint8Array = '') => Buffer.from(value);
  const credentials = { ca: pem(tls?.ca), cert: pem(tls?.cert), key: pem(tls?.key), serverName: 'kubernetes' };
  return { server, kubeconfig, nodes, access: { server: `https://127.0.0.1:${port}`, tls: credentials } };
}

export type Cluster = Awaited<ReturnType<typeof connect>>;

export async function startFlotilla(t: Test): Promise<Cluster> {
  const hosts = await openHosts(t);
  const [a, b] = await Promise.all([
    hosts.add('a', { diskMegabytes: 16_384 }),
    hosts.add('b', { diskMegabytes: 16_384 }),
  ]);
  const server = startMachine(a, 'init');
  await Promise.all([server.ready(), startMachine(b, 'join', await printedJoinString(server)).ready()]);
  await a.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  return connect(hosts, a, `${stateDirectory}/kubeconfig`, [a, b]);
}

export async function startKubernetes(t: Test): Promise<Cluster> {
  const { plane, worker } = await startMixedCluster(t, { ...allReal, ingress: undefined });
  const path = worker.host.path('/etc/cni/net.d/10-pods.conflist');
  const network = JSON.parse(readFileSync(path, 'utf8')) as { plugins: object[] };
  network.plugins.push({ type: 'portmap', capabilities: { portMappings: true } });
  writeFileSync(path, JSON.stringify(network));
  return connect(plane.hosts, plane.host, adminKubeconfig, [worker.host, worker.host]);
}
