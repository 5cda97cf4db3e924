/**
 * Adapters that run the kubelet, the service proxy, DNS and the ingress controller on the growth test bench. All except
 * the proxy are started through their real entry points.
 */
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { type IncomingMessage, get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type KubeObject,
  configMaps,
  deepEqual,
  endpointSlices,
  ingresses,
  namespaces,
  networkPolicies,
  nodes,
  pods,
  secrets,
  services,
} from '@flotilla/api';
import { createInformerFactory } from '@flotilla/api-client';
import { createTaskGroup, endAll, ownNetwork, silentLogger as logger } from '@flotilla/base';
import { startDns } from '@flotilla/dns';
import { startIngress } from '@flotilla/ingress';
import { startKubelet } from '@flotilla/kubelet';
import { openMemoryRuntime } from '@flotilla/kubelet/test/support/memory-runtime';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import {
  TableContent,
  compilePolicies,
  healthChecks,
  policyRuleset,
  serviceRuleset,
  serviceTable,
} from '@flotilla/proxy';
import type { Consumer } from './bench.ts';
import { nodeAddress, nodeName } from './neighbors.ts';

const podCidr = '10.244.0.0/16';

export const kubelet: Consumer = {
  name: 'kubelet',
  alsoReads: [configMaps, secrets],
  async start({ client, clock, list }) {
    const dataDirectory = mkdtempSync(join(tmpdir(), 'flotilla-growth-'));
    const { server, ca } = await testCertificates();
    const running = await startKubelet({
      nodeName,
      clusterId: 'test',
      dataDirectory,
      client,
      // Declare these fields as unsupported, so that the kubelet's check for them has to walk every container, port and
      // mount.
      runtime: {
        ...openMemoryRuntime({ clock, runMs: 1e9, exitCode: 0 }),
        ignores: ['ContainerPort.hostIP', 'VolumeMount.readOnly'],
        rejects: ['VolumeMount.mountPropagation'],
      },
      nodeAddress,
      podCidr,
      dns: {
        clusterDns: ['10.96.0.10'],
        clusterDomain: 'cluster.local',
        node: () => ({ servers: [], searches: [], options: [] }),
      },
      server: { host: '127.0.0.1', port: 0, tls: { ...server, clientCa: ca } },
      stopPodsOnClose: false,
      logger,
      clock,
    });
    return {
      stopped: running.stopped,
      close: () => endAll([() => running.close(), () => rm(dataDirectory, { recursive: true, force: true })]),
      works: () => list(pods).some(({ status }) => status?.containerStatuses?.[0]?.state?.running),
    };
  },
};

/**
 * A stand-in for the service proxy. After each change it computes the nftables commands with the proxy's own functions,
 * but it does not run `nft`.
 */
export const proxy: Consumer = {
  name: 'proxy',
  async start({ client, clock }) {
    const group = createTaskGroup();
    const informers = createInformerFactory(client, { clock });
    const table = new TableContent('ip services');
    const nodePortAddresses = [nodeAddress];
    let [hasServiceRules, hasPolicyRules] = [false, false];
    let crash: (error: unknown) => void = () => undefined;
    const crashed = new Promise<void>((_, reject) => (crash = reject));
    const syncServices = (): void => {
      const input = {
        services: informers.informer(services).list(),
        slices: informers.informer(endpointSlices).list(),
      };
      healthChecks({ ...input, nodeName });
      const node = { name: nodeName, zone: undefined };
      const routes = serviceTable({
        ...input,
        pods: informers.informer(pods).list(),
        nodePortAddresses,
        node,
        nodeLoadBalancers: true,
      });
      const commands = table.replace(serviceRuleset(routes, { family: 'IPv4', clusterRanges: [podCidr] }));
      hasServiceRules ||= commands.some(({ text }) => text.includes('10.244.0.2 . 80'));
    };
    const policyTable = new TableContent('ip policies');
    const syncPolicies = async (): Promise<void> => {
      const compiled = await compilePolicies({
        policies: informers.informer(networkPolicies).list(),
        namespaces: informers.informer(namespaces).list(),
        pods: informers.informer(pods).list(),
        nodeName,
        family: 'IPv4',
      });
      hasPolicyRules ||=
        policyTable.replace(policyRuleset(compiled, [podCidr])).length > 0 && compiled.byNamespace.size > 0;
    };
    let pending: NodeJS.Immediate | undefined;
    const schedule = (): void => {
      clearImmediate(pending);
      pending = setImmediate(() => {
        syncServices();
        syncPolicies().catch(crash);
      });
    };
    for (const kind of [services, endpointSlices, pods, nodes, namespaces, networkPolicies])
      informers.informer<KubeObject>(kind).onChange({ added: schedule, updated: schedule, deleted: schedule });
    informers.start(group);
    return {
      stopped: Promise.race([group.stopped, crashed]),
      close: () => group.close(),
      works: () => hasServiceRules && hasPolicyRules,
    };
  },
};

export const dns: Consumer = {
  name: 'dns',
  async start({ client, clock }) {
    const running = await startDns({
      client,
      clock,
      logger,
      address: '127.0.0.1',
      port: 0,
      clusterDomain: 'cluster.local',
      servers: () => [],
    });
    const resolver = new Resolver({ timeout: 60_000, tries: 1 });
    resolver.setServers([`127.0.0.1:${running.port}`]);
    const ask = (name: string, type: string) =>
      resolver.resolve(`${name}.default.svc.cluster.local`, type).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ENOTFOUND' && error.code !== 'ENODATA') throw error;
      });
    return {
      ...running,
      async request(count) {
        for (const name of ['v0', 'grown']) await ask(name, 'A');
        // Each query has a different name, so that no response comes from a cache.
        for (let i = 0; i < count; i++) for (const name of ['v0', 'grown']) await ask(`_p${i}._tcp.${name}`, 'SRV');
      },
      works: async () => deepEqual(await ask('v0', 'A'), ['10.96.0.10']),
    };
  },
};

export const ingress: Consumer = {
  name: 'ingress',
  async start({ client, clock, list }) {
    const network = { ...ownNetwork, dial: () => Promise.reject(new Error('no pod runs here')) };
    const running = await startIngress({
      client,
      clock,
      logger,
      network,
      address: '127.0.0.1',
      httpPort: 0,
      httpsPort: 0,
    });
    while (!running.ports) await clock.advance(0);
    const port = running.ports.http;
    return {
      stopped: running.stopped,
      close: () => running.close(),
      async request(count) {
        for (let i = 0; i < count; i++) {
          const call = get({
            host: '127.0.0.1',
            port,
            path: `/v${i}`,
            headers: { host: 'v0.example.com' },
            agent: false,
          });
          const [response] = (await once(call, 'response')) as [IncomingMessage];
          await once(response.resume(), 'end');
        }
      },
      works: () => list(ingresses).every(({ status }) => status?.loadBalancer?.ingress?.length === 1),
    };
  },
};
