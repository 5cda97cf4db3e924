/** Tests `machineCas`, which collects the CA certificates that the machine trusts. */
import { coverDirectory, onOwnMachine } from '@flotilla/linux/test/support/own-machine';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import t from 'tap';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { machineCas } from '@flotilla/base/machine-cas';

const pem = (text: string): string => `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----`;

t.test(
  'machineCas lists each CA certificate once, and falls back to the CAs built into Node.js if the machine has none',
  async (t) => {
    const root = createDirectory(t, {
      bundle: `${pem('a')}\n# b\n${pem('b')}`,
      'one/a': pem('a'),
      'one/sub/': '',
      'two/c': pem('c'),
      extra: pem('e'),
      empty: '',
    });
    const SSL_CERT_DIR = ['one', 'absent', 'bundle', 'two'].map((name) => join(root, name)).join(':');
    t.strictSame(
      machineCas({ SSL_CERT_FILE: `${root}/bundle`, SSL_CERT_DIR, NODE_EXTRA_CA_CERTS: `${root}/extra` }),
      ['a', 'b', 'c', 'e'].map(pem),
    );
    t.equal(machineCas({ SSL_CERT_FILE: `${root}/empty`, SSL_CERT_DIR: '' }).length, rootCertificates.length);
    t.throws(() => machineCas({ SSL_CERT_FILE: 'x'.repeat(5000), SSL_CERT_DIR: '' }), { code: 'ENAMETOOLONG' });
  },
);

t.test(
  'without SSL_CERT_FILE and SSL_CERT_DIR, machineCas reads the CA bundles and directories of common Linux distributions',
  onOwnMachine(),
  async (t) => {
    const bundles = ['ssl/certs/ca-certificates.crt', 'pki/tls/certs/ca-bundle.crt', 'ssl/ca-bundle.pem'];
    const more = ['pki/ca-trust/extracted/pem/tls-ca-bundle.pem', 'ssl/cert.pem'];
    const files = [...bundles, ...more, 'ssl/certs/own', 'pki/tls/certs/own'].map(
      (path, index) => [path, pem(String(index))] as const,
    );
    coverDirectory(t, '/etc', Object.fromEntries(files));
    const all = files.map(([, certificate]) => certificate);
    t.strictSame([machineCas({}), machineCas({ SSL_CERT_DIR: '' })], [all, all.slice(0, -2)]);
  },
);
