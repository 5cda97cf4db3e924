/**
 * The certificates of a cluster: one CA, and each component's serving and client certificates. They are issued at the
 * first start, reused at the next, and reissued after two thirds of their life, and when they are not valid yet, no
 * longer match the spec, or were not signed by the current CA.
 *
 * A CA is valid at any time: running processes, pods and users' kubeconfigs hold it, so it could not be replaced unnoticed.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type KeyPair, type Purpose, type Subject, makeCertificate } from '@flotilla/base/certificate';
import { isUsableCertificate } from '@flotilla/base/usable-certificate';
import { replaceFile } from '../state/state-directory.ts';

/** A certificate and its key, as files. */
export interface CertificateFiles {
  readonly certificate: string;
  readonly key: string;
}

export interface CertificateSpec {
  /** Its files are `<id>.crt` and `<id>.key`. */
  readonly id: string;
  readonly subject: Subject;
  readonly purpose: Purpose;
  /** The id of the CA that signs it, which is created if needed. Default: `ca`, the cluster's CA. */
  readonly issuer?: string;
  /** Whether it is valid at any time, instead of for a year. Default: false. */
  readonly isPermanent?: boolean;
}

export interface ClusterCertificatesOptions {
  /** The directory must exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly specs: readonly CertificateSpec[];
  /** Ids of further CAs to create, which sign none of the specs. */
  readonly authorities?: readonly string[];
  /** Whether others trust the CAs, as the other machines do: one that exists is then never replaced. Default: false. */
  readonly keepsAuthorities?: boolean;
  /** Milliseconds since the epoch. */
  readonly nowMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
const leafLifeMs = 365 * dayMs;
export const renewBeforeMs = leafLifeMs / 3;
/** Clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;
/** RFC 5280, section 4.1.2.5, reserves this end for a certificate that does not expire. */
const always = { notBefore: new Date(0), notAfter: new Date('9999-12-31T23:59:59Z') };

const clusterAuthority = 'ca';

export function certificateFiles(directory: string, id: string): CertificateFiles {
  return { certificate: join(directory, `${id}.crt`), key: join(directory, `${id}.key`) };
}

/** @returns the ids of the certificates that it issued */
export async function ensureClusterCertificates(options: ClusterCertificatesOptions): Promise<readonly string[]> {
  const { directory, clusterName, specs, authorities = [], keepsAuthorities = false, nowMs } = options;
  const made: string[] = [];
  const filesOf = (id: string): CertificateFiles => certificateFiles(directory, id);
  const oneYear = { notBefore: new Date(nowMs - backdateMs), notAfter: new Date(nowMs + leafLifeMs) };
  const save = (id: string, pair: KeyPair, { flush } = { flush: false }): KeyPair => {
    // A crash in between leaves a key that does not fit: seen on the next start, and both are made anew.
    replaceFile(filesOf(id).key, pair.key, { flush });
    replaceFile(filesOf(id).certificate, pair.certificate, { flush });
    made.push(id);
    return pair;
  };

  const authorityCalled = async (id: string): Promise<KeyPair> => {
    const spec: CertificateSpec = {
      id,
      subject: { commonName: `flotilla-${id} ${clusterName}` },
      purpose: { type: 'authority' },
    };
    const present = readPair(filesOf(id));
    // A CA must outlive whatever it signs now. Those of earlier versions last ten years.
    if (present && (keepsAuthorities || isUsable(present, spec, { nowMs, forMs: leafLifeMs + renewBeforeMs })))
      return present;
    const pair = await makeCertificate({ ...spec, ...always });
    return save(id, pair, { flush: keepsAuthorities });
  };

  for (const id of new Set([
    clusterAuthority,
    ...authorities,
    ...specs.map(({ issuer = clusterAuthority }) => issuer),
  ])) {
    const authority = await authorityCalled(id);
    for (const spec of specs.filter(({ issuer = clusterAuthority }) => issuer === id)) {
      const present = readPair(filesOf(spec.id));
      const [validity, forMs] = spec.isPermanent ? [always, leafLifeMs] : [oneYear, renewBeforeMs];
      if (present && isUsable(present, spec, { nowMs, forMs, issuer: authority })) continue;
      save(spec.id, await makeCertificate({ ...spec, ...validity }, authority));
    }
  }
  return made;
}

function readPair(files: CertificateFiles): KeyPair | undefined {
  if (!existsSync(files.certificate) || !existsSync(files.key)) return undefined;
  return { certificate: readFileSync(files.certificate, 'utf8'), key: readFileSync(files.key, 'utf8') };
}

interface Wanted {
  readonly nowMs: number;
  /** How long from now it must stay valid. */
  readonly forMs: number;
  /** Default: itself. */
  readonly issuer?: KeyPair;
}

function isUsable(
  pair: KeyPair,
  { subject, purpose }: CertificateSpec,
  { nowMs, forMs, issuer = pair }: Wanted,
): boolean {
  const hosts = 'hosts' in purpose ? purpose.hosts : [];
  const fits = isUsableCertificate(pair, { subject, hosts, authorities: issuer.certificate, untilMs: nowMs + forMs });
  return fits && Date.parse(new X509Certificate(pair.certificate).validFrom) <= nowMs;
}
