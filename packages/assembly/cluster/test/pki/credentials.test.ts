/**
 * Tests the certificates of a standalone store, the jobs that create a cluster's credentials, and certificate renewal.
 */
import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import * as cluster from '../../dist/index.js';
import { certificateRenewal } from '../../dist/pki/certificate-renewal.js';
import { certificates } from '../../dist/pki/credential-jobs.js';
import { selfSignedCertificate } from '@flotilla/base/daemon';
import { componentContext } from '../support/bench.ts';

const [nowMs, dayMs] = [Date.UTC(2026, 0, 1), 86_400_000];
const parse = (file: string) => new X509Certificate(readFileSync(file));
const summarize = (file: string): string => {
  const { subject, subjectAltName = '', validFrom, validTo } = parse(file);
  return `${subject} [${subjectAltName}] from ${(Date.parse(validFrom) - nowMs) / 3_600_000} h to ${(Date.parse(validTo) - nowMs) / dayMs} d`;
};

void t.test(
  'makeStoreCertificates signs all certificates with one CA, and never replaces an existing CA',
  async (t) => {
    const directory = join(createDirectory(t), 'a/b');
    const files = (id: string) => ({ certificate: `${directory}/${id}.crt`, key: `${directory}/${id}.key` });
    const options = {
      directory,
      members: [{ name: 'm', hosts: ['db'] }],
      clients: ['root'],
      days: 30,
      overwrite: false,
      nowMs,
    };
    const make = (change: object) => cluster.makeStoreCertificates({ ...options, ...change });
    t.notOk(cluster.hasAuthority(directory));
    t.strictSame(await make({}), {
      authority: files('ca'),
      authorityIsNew: true,
      members: [{ name: 'm', server: files('m-server'), peer: files('m-peer') }],
      clients: [{ name: 'root', ...files('root-client') }],
    });
    t.strictSame(
      ['ca', 'm-server', 'm-peer', 'root-client'].map((id) => summarize(files(id).certificate)),
      [
        'CN=flotilla store CA [] from -1 h to 300 d',
        'CN=m [DNS:db] from -1 h to 30 d',
        'CN=flotilla-member [DNS:db] from -1 h to 30 d',
        'CN=root [] from -1 h to 30 d',
      ],
    );
    t.strictSame(
      [directory, ...Object.values(files('ca'))].map((path) => statSync(path).mode & 0o777),
      [0o700, 0o644, 0o600],
    );
    t.ok(cluster.hasAuthority(directory));
    t.equal(
      await describeFailure(make({ members: [] })),
      `CERTS_EXIST: these files already exist: ${directory}/root-client.crt, ${directory}/root-client.key. --force reissues them (the CA stays), --dir chooses another directory`,
    );
    const { publicKey } = parse(files('ca').certificate);
    t.equal((await make({ overwrite: true, days: 300 })).authorityIsNew, false);
    t.ok(parse(files('m-peer').certificate).verify(publicKey));
    const unusable = (why: string) =>
      `CA_UNUSABLE: ${directory}/ca.crt ${why}: move it away to begin with a new CA, and give the new CA to all members and clients`;
    t.equal(
      await describeFailure(make({ overwrite: true, days: 301 })),
      unusable('expires on Oct 28 00:00:00 2026 GMT, before the certificates that it would sign'),
    );
    copyFileSync(files('m-peer').key, files('ca').key);
    t.equal(
      await describeFailure(make({ overwrite: true })),
      unusable(`can't be used (is not for the key in ${directory}/ca.key)`),
    );
    rmSync(files('ca').key);
    t.match(
      await describeFailure(make({ overwrite: true })),
      `CA_UNUSABLE: ${directory}/ca.key is missing: put it back, or move ${directory}/ca.crt away to begin`,
    );
  },
);

void t.test(
  "a cluster's keys are generated only once, and its certificates are renewed after two thirds of their one-year lifetime",
  async (t) => {
    const state = cluster.stateDirectoryAt(createDirectory(t, { 'pki/': '', 'nodes/n/pki/key': '' }));
    const specs = [
      { id: 'admin', subject: { commonName: 'me' }, purpose: { type: 'client' } },
      { id: 'lasting', subject: { commonName: 'x' }, purpose: { type: 'client' }, isPermanent: true },
    ] as const;
    const [authorities, encryption] = [
      [{ directory: state.pki, clusterName: 'c', specs }],
      join(state.pki, 'more/encryption.json'),
    ];
    const [manual, logger] = [createManualClock(nowMs), createRecordingLogger()];
    let days = 0;
    const context = componentContext(undefined, {
      clock: { ...manual, wallMs: () => nowMs + days * dayMs },
      logger: () => logger,
    });
    const issue = () =>
      certificates.start({ authorities, serviceAccountKeys: state.serviceAccountKeys, encryption }, context);
    const keys = () => [encryption, state.serviceAccountKeys.privateKey].map((file) => readFileSync(file, 'utf8'));
    await issue();
    const first = keys();
    await issue();
    t.strictSame(keys(), first);
    t.strictSame(JSON.parse(first[0]?.replace(/"[\w+/]{43}="/, '"KEY"') ?? ''), {
      apiVersion: 'apiserver.config.k8s.io/v1',
      kind: 'EncryptionConfiguration',
      resources: [
        {
          resources: ['secrets'],
          providers: [{ aesgcm: { keys: [{ name: 'key1', secret: 'KEY' }] } }, { identity: {} }],
        },
      ],
    });
    const admin = cluster.certificateFiles(state.pki, 'admin');
    t.strictSame(cluster.adminCredential(state), {
      cert: readFileSync(admin.certificate, 'utf8'),
      key: readFileSync(admin.key, 'utf8'),
    });
    t.match(cluster.authorityHash(cluster.adminCredential(state).cert), /^sha256:[\da-f]{64}$/);
    t.strictSame(
      [-3_600_001, -3_600_000, 365 * dayMs - 1, 365 * dayMs].map((ms) =>
        cluster.isCertificateValid(admin.certificate, nowMs + ms),
      ),
      [false, true, true, false],
    );
    t.notOk(cluster.isCertificateValid(cluster.nodeCertificateFile(state, 'n'), nowMs));
    copyFileSync(admin.certificate, cluster.nodeCertificateFile(state, 'n'));

    const kubeconfigs = [
      {
        file: state.kubeconfig,
        clusterName: 'c',
        server: 'https://x',
        user: 'u',
        authority: join(state.pki, 'ca.crt'),
        credential: admin,
      },
    ];
    const renewal = await certificateRenewal.start({ authorities, kubeconfigs }, context);
    days = 243;
    await manual.advance(10_000);
    t.strictSame([manual.pending, logger.lines], [1, []]);
    days = 245;
    await manual.advance(10_000);
    t.equal(manual.pending, 0);
    await renewal.renewed;
    t.strictSame(logger.take(), [['info', 'renewed the certificates', undefined]]);
    t.equal(summarize(admin.certificate), 'CN=me [] from 5879 h to 610 d');
    t.match(readFileSync(state.kubeconfig, 'utf8'), readFileSync(admin.certificate, 'base64'));
    t.strictSame(
      ['n', 'other'].map((node) => (cluster.firstExpiryMs(state, node) - nowMs) / dayMs),
      [365, 610],
    );

    truncateSync(admin.certificate, 100);
    const repairing = await certificateRenewal.start({ authorities, kubeconfigs }, context);
    await manual.advance(10_000);
    await until(() => manual.pending, { equals: 1 });
    t.strictSame(logger.take(), [['warn', 'replaced a truncated certificate file', undefined]]);
    t.equal(parse(admin.certificate).subject, 'CN=me');
    await repairing.close?.();

    rmSync(admin.certificate);
    const failing = await certificateRenewal.start({ authorities, kubeconfigs }, context);
    await manual.advance(10_000);
    await until(() => manual.pending, { equals: 1 });
    t.match(logger.take(), [['warn', 'failed to renew the certificates; retrying', { reason: /ENOENT/ }]]);
    await failing.close?.();
    t.strictSame([manual.pending, logger.lines], [0, []]);
  },
);

void t.test('selfSignedCertificate returns a certificate for localhost and 127.0.0.1', async (t) => {
  const { subject, subjectAltName } = new X509Certificate((await selfSignedCertificate()).certificate);
  t.strictSame([subject, subjectAltName], ['CN=localhost', 'DNS:localhost, IP Address:127.0.0.1']);
});
