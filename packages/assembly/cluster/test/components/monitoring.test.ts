/** Tests a daemon's health and metrics ports, and which clients its flags make it trust. */
import { get } from 'node:https';
import { text } from 'node:stream/consumers';
import { configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { mergePatch } from '@flotilla/api-client/test/support/objects';
import { parseOptions, silentLogger } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t, { type Test } from 'tap';
import {
  type Monitored,
  monitoringFlags,
  parseMonitoringFlags,
  syncedCheck,
} from '../../../../control-plane/api-client/dist/daemon/monitoring.js';
import { selfSignedCertificate } from '@flotilla/base/daemon';
import { serveHttp } from '../support/bench.ts';

const parse = (line: string, usualPort = 1) =>
  parseMonitoringFlags(
    { ...parseOptions(monitoringFlags, { argv: line.split(' ').filter(Boolean), env: {} }), kubeconfig: 'own' },
    'scheduler',
    usualPort,
  );

async function serve(t: Test, line: string, more: Partial<Monitored> = {}, close = () => Promise.resolve()) {
  const [port, client] = [await reservePort(), createMemoryServer().client()];
  const daemon = { stopped: new Promise<never>(() => undefined), close };
  const running = await parse(line.replace('PORT', String(port)), port).serve(daemon, {
    client,
    logger: silentLogger,
    ...more,
  });
  t.teardown(() => running.close());
  return { port, client };
}

/** Returns the credential of a client that has a CA of its own. */
async function createClient(commonName: string) {
  const life = { notBefore: new Date('2020-01-01'), notAfter: new Date('2049-01-01') };
  const ca = await makeCertificate({
    ...life,
    subject: { commonName: `${commonName}-ca` },
    purpose: { type: 'authority' },
  });
  const { certificate, key } = await makeCertificate(
    { ...life, subject: { commonName }, purpose: { type: 'client' } },
    ca,
  );
  return { authority: ca.certificate, cert: certificate, key };
}
const [alice, bob, proxy, serving] = await Promise.all([
  createClient('alice'),
  createClient('bob'),
  createClient('proxy'),
  selfSignedCertificate(),
]);

/** Serves HTTPS with an authorizer that denies everything. `identify` returns the user that the denial names. */
async function serveSecurely(t: Test, line: string, { allowed = false } = {}) {
  const { kubeconfig } = await serveHttp(
    t,
    (_, response) => void response.end(JSON.stringify({ metadata: {}, status: { allowed } })),
  );
  const root = createDirectory(t, { ...serving, alice: alice.authority, proxy: proxy.authority });
  const flags =
    `--bind-address=127.0.0.1 --tls-cert-file=./certificate --tls-private-key-file=./key ${line}`.replaceAll(
      '=./',
      `=${root}/`,
    );
  const { port, client } = await serve(t, `${flags} --authorization-kubeconfig=${kubeconfig}`);
  const request = {
    host: '127.0.0.1',
    port,
    ca: serving.certificate,
    agent: false,
    headers: { 'X-Remote-User': 'carol', 'X-Published': 'dave' },
  };
  async function identify({ cert, key }: typeof alice, path = '/metrics'): Promise<string> {
    const body = await new Promise<string>(
      (resolve, reject) =>
        void get({ ...request, path, cert, key }, (response) => resolve(text(response))).on('error', reject),
    );
    return /User "(.*?)"/.exec(body)?.[1] ?? body;
  }
  const metadata = { namespace: 'kube-system', name: 'extension-apiserver-authentication' };
  const data = {
    'client-ca-file': bob.authority,
    'requestheader-client-ca-file': proxy.authority,
    'requestheader-username-headers': '["X-Published"]',
  };
  await client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data });
  return {
    identify,
    publish: (change: object) => client.resource(configMaps).patch(metadata, mergePatch({ data: change })),
  };
}

void t.test('a daemon collects metrics only if a port serves them', async (t) => {
  for (const line of ['', '--bind-address=::1 --secure-port=0']) t.equal(parse(line).metrics, undefined, line);
  for (const line of ['--bind-address=::1', '--secure-port=1', '--health-address=a:1']) t.ok(parse(line).metrics, line);
});

void t.test('the health address shows whether the caches are synced and whether the daemon leads', async (t) => {
  let markSynced = (): void => undefined;
  const readiness = syncedCheck(new Promise((resolve) => void (markSynced = resolve)));
  const { port } = await serve(t, '--health-address=[127.0.0.1]:PORT', {
    readiness,
    election: { name: 'e', isLeader: () => true },
  });
  const read = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  t.match(await read('/readyz'), /\[-\]informer-sync .*the caches are not synced yet/);
  markSynced();
  t.equal(await read('/readyz'), 'ok');
  t.match(await read('/metrics'), 'leader_election_master_status{name="e"} 1');
});

void t.test('a daemon is closed if its secure port has invalid TLS files', async (t) => {
  for (const [flag, problem] of [
    ['--tls-private-key-file=/dev/null', '--tls-cert-file and --tls-private-key-file must be set together'],
    ['--client-ca-file=/none', '--client-ca-file: ENOENT'],
    ['--requestheader-client-ca-file=/dev/null', '--requestheader-client-ca-file: no certificate in the file'],
  ]) {
    let closings = 0;
    t.match(
      await describeFailure(serve(t, `--bind-address=127.0.0.1 ${flag}`, {}, async () => void closings++)),
      `INVALID_OPTIONS: ${problem}`,
    );
    t.equal(closings, 1);
  }
});

void t.test(
  "the secure port trusts the CAs of its flags, and with --authentication-kubeconfig falls back to the cluster's",
  async (t) => {
    const [clientCa, proxyCa, published] = [
      '--client-ca-file=./alice',
      '--requestheader-client-ca-file=./proxy',
      '--authentication-kubeconfig=own',
    ];
    for (const [line, users] of [
      [clientCa, 'alice Unauthorized Unauthorized'],
      [published, 'Unauthorized bob dave'],
      [`${published} ${clientCa}`, 'alice Unauthorized dave'],
      [`${published} ${proxyCa}`, 'Unauthorized bob carol'],
      [`${published} ${clientCa} ${proxyCa}`, 'alice Unauthorized carol'],
    ] as const) {
      const { identify } = await serveSecurely(t, line);
      await t.resolves(
        until(async () => (await Promise.all([alice, bob, proxy].map((one) => identify(one)))).join(' '), {
          equals: users,
        }),
        line,
      );
    }
  },
);

void t.test(
  "the secure port trusts the cluster's front proxy only while its published names are valid and allow it",
  async (t) => {
    const { identify, publish } = await serveSecurely(t, '--authentication-kubeconfig=own');
    for (const [names, user] of [
      ['["proxy"]', 'dave'],
      ['["other"]', 'Unauthorized'],
      ['null', 'dave'],
      ['not JSON', 'Unauthorized'],
      ['[]', 'dave'],
      ['"proxy"', 'Unauthorized'],
    ] as const) {
      await publish({ 'requestheader-allowed-names': names });
      await t.resolves(
        until(() => identify(proxy), { equals: user }),
        names,
      );
    }
  },
);

void t.test('/flagz and /statusz are served only at the secure port, and only to authorized users', async (t) => {
  const allowing = await serveSecurely(t, '--client-ca-file=./alice', { allowed: true });
  t.match(await allowing.identify(alice, '/flagz'), /^bind-address=127\.0\.0\.1$/mu);
  t.match(await allowing.identify(alice, '/statusz'), /^kube-scheduler statusz/u);
  const denying = await serveSecurely(t, '--client-ca-file=./alice');
  t.equal(await denying.identify(alice, '/flagz'), 'alice');
  const { port } = await serve(t, '--health-address=127.0.0.1:PORT');
  t.equal((await fetch(`http://127.0.0.1:${port}/flagz`)).status, 404);
});
