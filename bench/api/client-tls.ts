/** Issues TLS client certificates for the benchmarks, signed by the cluster's CA. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Subject, makeCertificate } from '@flotilla/base/certificate';
import type { Cluster } from '#support/cluster.js';

export type Tls = Readonly<Record<'ca' | 'cert' | 'key', Buffer>>;

export async function readClientTls(subject: Subject, { kubeconfig }: Cluster): Promise<Tls> {
  const read = (name: string): string => readFileSync(join(dirname(kubeconfig), 'pki', name), 'utf8');
  const authority = { certificate: read('ca.crt'), key: read('ca.key') };
  const time = { notBefore: new Date(0), notAfter: new Date(Date.now() + 86_400_000) };
  const { certificate, key } = await makeCertificate({ subject, purpose: { type: 'client' }, ...time }, authority);
  return { ca: Buffer.from(authority.certificate), cert: Buffer.from(certificate), key: Buffer.from(key) };
}
