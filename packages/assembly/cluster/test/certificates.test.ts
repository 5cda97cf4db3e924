/** Tests how a cluster's CA and certificates are issued, reused and repaired, and how its kubeconfig is written. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TLSSocket, connect, createServer } from 'node:tls';
import { makeCertificate } from '@flotilla/base/certificate';
import t from 'tap';
import { parse } from 'yaml';
import { type CertificateSpec, certificateFiles, ensureClusterCertificates } from '../dist/pki/cluster-certificates.js';
import { writeKubeconfig } from '../dist/pki/credentials.js';

const specs: readonly CertificateSpec[] = [
  {
    id: 'server',
    subject: { commonName: 'kube-apiserver' },
    purpose: { type: 'server', hosts: ['127.0.0.1', 'localhost', 'kubernetes.default'] },
  },
  {
    id: 'admin',
    subject: { commonName: 'flotilla-admin', organization: 'system:masters' },
    purpose: { type: 'client' },
  },
];

const dayMs = 24 * 60 * 60 * 1000;

function freshDirectory(t: { teardown(end: () => void): void }): string {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-pki-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return directory;
}

function ensure(
  directory: string,
  options: { specs?: readonly CertificateSpec[]; nowMs?: number; keepsAuthorities?: boolean } = {},
): Promise<readonly string[]> {
  return ensureClusterCertificates({ directory, clusterName: 'test', specs, nowMs: Date.now(), ...options });
}

void t.test('ensureClusterCertificates issues server and client certificates that work for mutual TLS', async (t) => {
  const directory = freshDirectory(t);
  await ensure(directory);
  t.match(
    readFileSync(certificateFiles(directory, 'admin').key, 'utf8'),
    /^-----BEGIN EC PRIVATE KEY-----/,
    'as Java reads it',
  );
  const read = (id: string) => ({
    ca: readFileSync(certificateFiles(directory, 'ca').certificate),
    cert: readFileSync(certificateFiles(directory, id).certificate),
    key: readFileSync(certificateFiles(directory, id).key),
  });
  const server = createServer({ ...read('server'), requestCert: true, rejectUnauthorized: true }, (socket) => {
    const { subject } = socket.getPeerCertificate();
    socket.end(`${String(subject.CN)} of ${String(subject.O)}`);
  });
  t.teardown(() => server.close());
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const client: TLSSocket = connect({ port, host: '127.0.0.1', ...read('admin') });
  const [answer] = (await once(client, 'data')) as [Buffer];
  t.equal(answer.toString(), 'flotilla-admin of system:masters');
  t.equal(client.authorized, true);
  t.equal(statSync(certificateFiles(directory, 'admin').key).mode & 0o777, 0o600);
});

void t.test(
  'ensureClusterCertificates reuses a certificate unless it lacks a host, has the wrong subject, is due for renewal or is not yet valid',
  async (t) => {
    const directory = freshDirectory(t);
    t.same(await ensure(directory), ['ca', 'server', 'admin']);
    t.same(await ensure(directory), []);

    const moreHosts = specs.map((spec) =>
      spec.purpose.type === 'server'
        ? { ...spec, purpose: { ...spec.purpose, hosts: ['10.0.0.1', ...spec.purpose.hosts] } }
        : spec,
    );
    t.same(await ensure(directory, { specs: moreHosts }), ['server'], 'another host');
    t.same(await ensure(directory), [], 'a host less is no reason');

    const otherName = specs.map((spec) => (spec.id === 'admin' ? { ...spec, subject: { commonName: 'other' } } : spec));
    t.same(await ensure(directory, { specs: otherName }), ['admin'], 'another name');

    t.same(await ensure(directory, { specs: otherName, nowMs: Date.now() + 240 * dayMs }), []);
    t.same(
      await ensure(directory, { specs: otherName, nowMs: Date.now() + 245 * dayMs }),
      ['server', 'admin'],
      'after two thirds of their life',
    );
    t.same(await ensure(directory, { specs: otherName }), ['server', 'admin'], 'when the clock has gone back');
  },
);

void t.test(
  'ensureClusterCertificates never replaces the CA, or a certificate declared permanent, because the clock is far in the future or past',
  async (t) => {
    const directory = freshDirectory(t);
    await ensure(directory);
    const permanent = specs.map((spec) => ({ ...spec, isPermanent: spec.id === 'admin' }));
    t.same(await ensure(directory, { specs: permanent }), ['admin']);
    for (const nowMs of [Date.now() + 36_500 * dayMs, 0])
      t.same(await ensure(directory, { specs: permanent, nowMs }), ['server']);
  },
);

void t.test(
  'ensureClusterCertificates replaces a CA that is about to expire, unless keepsAuthorities is set',
  async (t) => {
    const directory = freshDirectory(t);
    const authority = await makeCertificate({
      subject: { commonName: 'flotilla-ca test' },
      purpose: { type: 'authority' },
      notBefore: new Date(0),
      notAfter: new Date(Date.now() + 3_650 * dayMs),
    });
    for (const part of ['certificate', 'key'] as const)
      writeFileSync(certificateFiles(directory, 'ca')[part], authority[part]);
    t.same(await ensure(directory), ['server', 'admin']);
    const nowMs = Date.now() + 3_600 * dayMs;
    t.same(await ensure(directory, { nowMs, keepsAuthorities: true }), ['server', 'admin']);
    t.same(await ensure(directory, { nowMs }), ['ca', 'server', 'admin']);
  },
);

void t.test(
  'ensureClusterCertificates reissues a certificate if its file is damaged, its key does not match or its CA certificate is missing',
  async (t) => {
    const directory = freshDirectory(t);
    await ensure(directory);
    writeFileSync(certificateFiles(directory, 'server').certificate, 'garbage');
    t.same(await ensure(directory), ['server']);
    writeFileSync(certificateFiles(directory, 'admin').key, readFileSync(certificateFiles(directory, 'server').key));
    t.same(await ensure(directory), ['admin']);
    rmSync(certificateFiles(directory, 'ca').certificate);
    t.same(await ensure(directory), ['ca', 'server', 'admin']);
    const authority = new X509Certificate(readFileSync(certificateFiles(directory, 'ca').certificate));
    t.equal(authority.ca, true);
    t.ok(
      new X509Certificate(readFileSync(certificateFiles(directory, 'admin').certificate)).verify(authority.publicKey),
    );
  },
);

void t.test(
  "writeKubeconfig writes the server URL and the administrator's certificate to a file that only its owner can read",
  async (t) => {
    const directory = freshDirectory(t);
    await ensure(directory);
    const file = join(directory, 'kubeconfig');
    await writeKubeconfig({
      file,
      clusterName: 'test',
      server: 'https://127.0.0.1:6443',
      authority: certificateFiles(directory, 'ca').certificate,
      user: 'admin',
      credential: certificateFiles(directory, 'admin'),
    });
    t.equal(statSync(file).mode & 0o777, 0o600);
    t.match(parse(readFileSync(file, 'utf8')), {
      'current-context': 'test',
      clusters: [{ cluster: { server: 'https://127.0.0.1:6443' } }],
      users: [
        {
          user: {
            'client-certificate-data': readFileSync(certificateFiles(directory, 'admin').certificate).toString(
              'base64',
            ),
          },
        },
      ],
    });
  },
);

void t.test('writeKubeconfig keeps what another tool has added to the published kubeconfig', async (t) => {
  const directory = freshDirectory(t);
  await ensure(directory);
  const [file, published] = [join(directory, 'private'), join(directory, 'published')];
  const [authority, credential] = [certificateFiles(directory, 'ca').certificate, certificateFiles(directory, 'admin')];
  const options = { file, published, authority, credential, clusterName: 'test', user: 'admin' };
  writeFileSync(published, 'current-context: prod\nusers: [{name: prod, user: {token: secret}}]\n');
  await writeKubeconfig({ ...options, server: 'https://127.0.0.1:1' });
  await writeKubeconfig({ ...options, server: 'https://127.0.0.1:2' });
  t.match(parse(readFileSync(published, 'utf8')), {
    'current-context': 'test',
    clusters: [{ cluster: { server: 'https://127.0.0.1:2' } }],
    users: [{ name: 'admin' }, { name: 'prod', user: { token: 'secret' } }],
  });
  t.notMatch(readFileSync(file, 'utf8'), 'prod');
});
