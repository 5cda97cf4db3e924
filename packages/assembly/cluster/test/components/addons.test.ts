/** Tests what the add-on components install, and what they remove when they are closed. */
import { type AddressInfo, type Server, createServer } from 'node:net';
import { once } from 'node:events';
import {
  addonSettings,
  apiServices,
  clusterRoles,
  configMaps,
  customResourceDefinitions,
  mutatingAdmissionPolicies,
  mutatingAdmissionPolicyBindings,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import { type ResourceType, createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { createDirectory, createRecordingLogger } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { capacity } from '../../dist/components/addons/capacity.js';
import { compose } from '../../dist/components/addons/compose.js';
import { multiclusterAgent } from '../../dist/components/addons/multicluster-agent.js';
import { multicluster } from '../../dist/components/addons/multicluster.js';
import { certificateFiles, ensureClusterCertificates } from '../../dist/index.js';
import { componentContext, serveHttp } from '../support/bench.ts';

/** The administrator's client has an in-memory server. The server in the controllers' kubeconfig never answers. */
async function createBench(t: Test) {
  const [server, logger] = [createMemoryServer(), createRecordingLogger()];
  const api = server.client();
  const { kubeconfig } = await serveHttp(t, () => undefined);
  const directory = createDirectory(t);
  const specs = [{ id: 'hub', subject: { commonName: 'hub' }, purpose: { type: 'server', hosts: ['hub'] } }] as const;
  await ensureClusterCertificates({ directory, clusterName: 'test', specs, nowMs: Date.now() });
  const [serving, frontProxyAuthority] = [certificateFiles(directory, 'hub'), `${directory}/ca.crt`];
  const hub = { kubeconfig, userName: 'hub', port: 0, serving, frontProxyAuthority };
  const options = { kubeconfig, userName: 'addon', identity: 'one', replicas: {}, leaseTtlSeconds: 15, hub };
  const names = async (type: ResourceType) =>
    (await api.resource(type).list()).items.map(({ metadata }) => metadata.name);
  return { server, api, logger, options, names, context: componentContext(api, { logger: () => logger }) };
}

for (const [name, component, kind, mutatingCount] of [
  ['compose', compose, /^stackservices\./, 0],
  ['capacity', capacity, /^verticalpodautoscalers\./, 1],
] as const) {
  void t.test(`the ${name} add-on installs its kind only after its roles and admission policies`, async (t) => {
    const { server, api, options, names, context } = await createBench(t);
    server.intercept = ({ verb, ref }) => {
      if (ref.resource === 'customresourcedefinitions' && verb !== 'get') throw new Error('interrupted');
    };
    await t.rejects(component.start(options, context), /interrupted/);
    t.strictSame(await names(clusterRoles), ['addon', 'addon:edit', 'addon:view']);
    const [policyName] = await names(validatingAdmissionPolicies);
    t.hasStrict((await api.resource(validatingAdmissionPolicyBindings).list()).items, [
      { spec: { policyName, validationActions: ['Deny'] } },
    ]);
    for (const type of [mutatingAdmissionPolicies, mutatingAdmissionPolicyBindings])
      t.equal((await names(type)).length, mutatingCount);
    server.intercept = () => undefined;
    await (await component.start(options, context)).close?.();
    t.match(await names(customResourceDefinitions), [kind]);
  });
}

void t.test(
  "the hub's APIServices are deleted when the add-on is disabled, but not when the cluster stops",
  async (t) => {
    const { api, options, names, context } = await createBench(t);
    await create(api, configMaps, { metadata: addonSettings, data: { multicluster: 'enabled' } });
    await (await multicluster.start(options, context)).close?.();
    t.match(await names(apiServices), [/proxies/, /shadow/]);
    t.ok((await names(clusterRoles)).includes('addon'));
    await api.resource(configMaps).delete(addonSettings);
    await (await multicluster.start(options, context)).close?.();
    t.strictSame(await names(apiServices), []);
  },
);

void t.test(
  "the hub listens in the cluster's network, and frees its port when it closes or fails to start",
  async (t) => {
    const { api, options, context } = await createBench(t);
    const listeners: Server[] = [];
    async function listen(at: object): Promise<Server> {
      const listener = createServer().listen(at);
      listeners.push(listener);
      await once(listener, 'listening');
      return listener;
    }
    const inNetwork = { ...context, shared: { ...context.shared, clusterNetwork: { listen } as never } };
    const running = await multicluster.start(options, inNetwork);
    const { address, port } = (listeners[0] as Server).address() as AddressInfo;
    t.equal(address, '127.0.0.1');
    t.hasStrict((await api.resource(apiServices).list()).items, [{ spec: { service: { port } } }]);
    await running.close?.();
    await t.rejects(
      multicluster.start({ ...options, kubeconfig: `${options.kubeconfig}.absent` }, inNetwork),
      /absent/,
    );
    t.strictSame(
      listeners.map(({ listening }) => listening),
      [false, false],
    );
  },
);

void t.test('an add-on closes with a warning if it cannot find out whether it was disabled', async (t) => {
  for (const component of [capacity, multicluster]) {
    const { server, logger, options, context } = await createBench(t);
    const running = await component.start(options, context);
    server.intercept = () => Promise.reject(new Error('no quorum'));
    await running.close?.();
    t.match(
      logger.lines.find(([, text]) => text.startsWith('failed to check whether')),
      { 0: 'warn', 2: { reason: 'no quorum' } },
    );
  }
});

void t.test('the multicluster agent refuses to relay requests to an API server without TLS', async (t) => {
  const { options, context } = await createBench(t);
  await t.rejects(multiclusterAgent.start(options, context), /must speak TLS/);
});
