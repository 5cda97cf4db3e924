/** Tests which server and credential the clients of components use, also after a certificate has been renewed. */
import { writeFileSync } from 'node:fs';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { openAdminClients } from '../../dist/components/admin.js';
import { startWithClient } from '@flotilla/api-client/daemon';
import { withOwnServer } from '../../dist/programs/own-server.js';
import { openNodeClient } from '../../../../node/kubelet/dist/daemon/client.js';
import { daemon as kubelet } from '../../dist/programs/kubelet.js';
import { daemonOptions, selfSignedCertificate } from '@flotilla/base/daemon';
import { serveHttp } from '../support/bench.ts';

const [first, second] = await Promise.all([selfSignedCertificate(), selfSignedCertificate()]);
const tlsWith = ({ certificate, key }: typeof first) => ({
  ca: first.certificate,
  cert: certificate,
  key,
  serverName: 'api',
});

/** Writes a kubeconfig with the first certificate. The periodic check for a new one runs on the returned clock. */
function createKubeconfig(t: Test) {
  const clock = createManualClock();
  override(t, systemClock, 'every', clock.every);
  const config = JSON.stringify({
    'current-context': 'c',
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
    clusters: [
      {
        name: 'c',
        cluster: { server: 'https://127.0.0.1:1', 'certificate-authority': 'ca', 'tls-server-name': 'api' },
      },
    ],
    users: [{ name: 'u', user: { 'client-certificate': 'certificate', 'client-key': 'key' } }],
  });
  const root = createDirectory(t, { config, ca: first.certificate, ...first });
  function renew(): Promise<void> {
    for (const name of ['certificate', 'key'] as const) writeFileSync(`${root}/${name}`, second[name]);
    return clock.advance(60_000);
  }
  return { kubeconfig: `${root}/config`, clock, renew };
}

void t.test("the administrator's clients switch to a renewed certificate, and keep their server", async (t) => {
  const { kubeconfig, clock, renew } = createKubeconfig(t);
  const server = 'https://127.0.0.1:2';
  const admin = await openAdminClients({
    kubeconfig,
    server,
    store: { endpoints: ['http://127.0.0.1:1'], tls: undefined },
  });
  const { etcd } = admin;
  await renew();
  await until(() => admin.etcd !== etcd);
  t.hasStrict(admin.access, { server, tls: tlsWith(second) });
  admin.close();
  t.equal(clock.pending, 0);
});

void t.test("a kubelet's Lease thread gets the kubelet's current credential", async (t) => {
  const open = async (kubeconfig: string) => {
    const argv = [`--kubeconfig=${kubeconfig}`, `--root-dir=${createDirectory(t)}`, '--rotate-certificates'];
    const node = await openNodeClient(daemonOptions(kubelet, { argv }, {}), {
      nodeName: 'n',
      authorities: first.certificate,
      metrics: new Metrics(),
      logger: silentLogger,
    });
    t.teardown(() => node.client.close());
    return node;
  };
  const { access, certificatesFor } = await open(createKubeconfig(t).kubeconfig);
  t.strictSame(access(), { target: '127.0.0.1:1', tls: tlsWith(first), metadata: undefined });
  certificatesFor([]).ownCertificates.client?.onRenewed(second);
  t.strictSame(access().tls, tlsWith(second));
  const { server, kubeconfig } = await serveHttp(t, (_, response) => void response.end());
  t.strictSame((await open(kubeconfig)).access(), {
    target: new URL(server).host,
    tls: undefined,
    metadata: { authorization: 'Bearer secret' },
  });
});

void t.test(
  "a daemon's client follows its kubeconfig until the daemon ends, unless the daemon campaigns",
  async (t) => {
    const { kubeconfig, clock } = createKubeconfig(t);
    const common = { kubeconfig, transport: 'rest', fieldManager: 'me' };
    for (const [more, grpcEngine, timers] of [
      [{}, 'builtin', 1],
      [{ campaigns: true, grpcEngine: 'grpc-js' }, 'grpc-js', 0],
    ] as const) {
      const running = await startWithClient({ ...common, ...more }, async (_, options) => {
        t.hasStrict(options, { transport: 'rest', fieldManager: 'me', grpcEngine, tls: tlsWith(first) });
        return { stopped: Promise.resolve(), close: () => Promise.resolve() };
      });
      t.equal(clock.pending, timers);
      await running.close();
    }
    await t.rejects(
      startWithClient(common, () => Promise.reject(new Error('no port'))),
      { message: 'no port' },
    );
    t.equal(clock.pending, 0);
  },
);

void t.test('an API server checks the cluster through its own address, or loopback if it listens on all', async (t) => {
  const { kubeconfig } = createKubeconfig(t);
  for (const [address, server] of [
    ['0.0.0.0:6443', 'https://127.0.0.1:6443'],
    ['10.0.0.0:6443', 'https://10.0.0.0:6443'],
  ] as const)
    t.hasStrict(await withOwnServer({ kubeconfig, address }, async ({ access }) => access), {
      server,
      tls: tlsWith(first),
    });
});
