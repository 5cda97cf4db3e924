/** Tests that the kubelet's options reach its parts, on a runtime that runs no programs. */
import { once } from 'node:events';
import { certificateSigningRequests, events, nodes, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { parseOptions, silentLogger } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { clientCertificate, servingCertificate } from '../../dist/certificates/node-certificate.js';
import { evictionSettings } from '../../dist/eviction/thresholds.js';
import { startKubelet } from '../../dist/kubelet.js';
import { kubeletOptions } from '../../dist/options.js';
import { checkFields } from '../support/expectations.ts';
import { dockerMetadata, fake, podWith } from '../support/fakes.ts';
import { openMemoryRuntime } from '../support/memory-runtime.ts';
import { Fixture } from '../support/fixture.ts';

t.test('a kubelet with all its optional parts registers, runs a static pod and reports pressure', async (t) => {
  const f = new Fixture(t);
  const [client, metrics] = [createMemoryServer({ keepsManagers: false }).client(), new Metrics()];
  const runtime = openMemoryRuntime({ clock: f.clock, runMs: Infinity, exitCode: 0 });
  const owner = { nodeName: 'node-1', directory: f.path('pki') };
  const pod = podWith({
    hostUsers: false,
    metadata: { namespace: 'default', ...dockerMetadata({ replica: { id: 'aaaaaaaaaaaa', service: 'web' } }) },
    main: { image: 'none' },
  });
  f.write('manifests/web.json', JSON.stringify(pod));
  const kubelet = await startKubelet(
    fake({
      client,
      metrics,
      runtime,
      clock: f.clock,
      logger: silentLogger,
      nodeName: 'node-1',
      clusterId: 'test',
      dataDirectory: f.path('data'),
      staticPodPath: f.path('manifests'),
      nodeAddress: '192.0.2.1',
      podCidr: '10.0.0.0/24',
      ipv6: { nodeAddress: 'fd00::1', podCidr: 'fd00:1::/64' },
      server: { host: '127.0.0.1', port: 0, tls: {} },
      ownCertificates: {
        client: { certificate: clientCertificate(owner) },
        serving: { certificate: servingCertificate(owner, ['node-1']) },
      },
      eviction: evictionSettings(
        parseOptions(kubeletOptions, { argv: ['--eviction-hard=memory.available<1Pi'], env: {} }),
      ),
    }),
  );
  f.group.run('kubelet', (signal) => once(signal, 'abort').then(kubelet.close));
  const advanceUntil = (probe: () => Promise<unknown>) => until(() => f.clock.advance(100).then(probe));
  await kubelet.registered;
  await advanceUntil(async () => (await client.resource(pods).list()).items[0]?.status?.phase === 'Running');
  const { spec, status } = await client.resource(nodes).get({ name: 'node-1' });
  t.strictSame(spec?.podCIDRs, ['10.0.0.0/24', 'fd00:1::/64']);
  t.strictSame(
    status?.addresses?.map(({ address }) => address),
    ['192.0.2.1', 'fd00::1', 'node-1'],
  );
  t.equal(status?.allocatable?.['memory'], '0', 'the eviction threshold is not allocatable');
  const conditions = status?.conditions?.filter((one) => one.status === 'True').map(({ type }) => type);
  t.strictSame(conditions, ['MemoryPressure', 'Ready']);
  for (const [reason, kind, name] of [
    ['EvictionThresholdMet', 'Node', 'node-1'],
    ['FieldsIgnored', 'Pod', 'web-node-1'],
  ]) {
    const event = await advanceUntil(async () =>
      (await client.resource(events).list()).items.find((one) => one.reason === reason),
    );
    checkFields(t, event, {
      involvedObject: { apiVersion: 'v1', kind, name },
      source: { component: 'kubelet', host: 'node-1' },
    });
  }
  await until(async () => (await client.resource(certificateSigningRequests).list()).items.length, { equals: 2 });
  for (const use of ['client', 'server'])
    t.match(await metrics.text(), `kubelet_certificate_manager_${use}_ttl_seconds`);
});
