/**
 * Issues a cluster's CA and the serving and client certificates of its components. Certificates are issued at the first
 * start and reused afterwards. A certificate is reissued after two thirds of its lifetime, or if it is not valid yet,
 * no longer matches its spec, or was not signed by the current CA.
 *
 * A CA never expires, because running processes, pods and users' kubeconfigs have copies of it, and replacing it would
 * break them.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type KeyPair, type Purpose, type Subject, makeCertificate } from '@flotilla/base/certificate';
import { isUsableCertificate } from '@flotilla/base/usable-certificate';
import { replaceFile } from '@flotilla/base/atomic-file';

/** The paths of a certificate file and its key file. */
export interface CertificateFiles {
  readonly certificate: string;
  readonly key: string;
}

export interface CertificateSpec {
  /** The base name of the certificate's files, `<id>.crt` and `<id>.key`. */
  readonly id: string;
  readonly subject: Subject;
  readonly purpose: Purpose;
  /** The ID of the CA that signs the certificate. That CA is created if needed. Default: `ca`, the cluster's CA. */
  readonly issuer?: string;
  /** Whether the certificate is valid indefinitely instead of for one year. Default: false. */
  readonly isPermanent?: boolean;
}

export interface ClusterCertificatesOptions {
  /** The directory in which the certificates and keys are stored. It must exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly specs: readonly CertificateSpec[];
  /** The IDs of additional CAs to create, which sign none of the certificates in `specs`. */
  readonly authorities?: readonly string[];
  /** If true, an existing CA is never replaced. Set this when other machines already trust the CAs. Default: false. */
  readonly keepsAuthorities?: boolean;
  /** The current time, in milliseconds since the epoch. */
  readonly nowMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
const leafLifeMs = 365 * dayMs;
export const renewBeforeMs = leafLifeMs / 3;
/** How far a certificate's start time is backdated, because the clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;
/**
 * The validity period of a certificate that never expires. RFC 5280, section 4.1.2.5, reserves this end date for that
 * purpose.
 */
const always = { notBefore: new Date(0), notAfter: new Date('9999-12-31T23:59:59Z') };

const clusterAuthority = 'ca';

export function certificateFiles(directory: string, id: string): CertificateFiles {
  return { certificate: join(directory, `${id}.crt`), key: join(directory, `${id}.key`) };
}

/**
 * Issues the CAs and certificates that are missing or no longer usable.
 * @returns the IDs of the newly issued certificates
 */
export async function ensureClusterCertificates(options: ClusterCertificatesOptions): Promise<readonly string[]> {
  const { directory, clusterName, specs, authorities = [], keepsAuthorities = false, nowMs } = options;
  const made: string[] = [];
  const filesOf = (id: string): CertificateFiles => certificateFiles(directory, id);
  const oneYear = { notBefore: new Date(nowMs - backdateMs), notAfter: new Date(nowMs + leafLifeMs) };
  const save = (id: string, pair: KeyPair, { flush } = { flush: false }): KeyPair => {
    // A crash between these two writes leaves a key that does not match the certificate. The next start detects that
    // and reissues both.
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
    // Reuse the CA only if it outlives any certificate that it signs now.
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
  /** How long after `nowMs` the certificate must remain valid. */
  readonly forMs: number;
  /** The CA that must have signed the certificate. Default: the certificate must be self-signed. */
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
