/**
 * The certificates of a cluster: one CA, and each component's serving and client certificates. They are issued at the
 * first start, reused at the next, and reissued when they are about to expire, no longer match the spec, or were not
 * signed by the current CA.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type CertificateRequest,
  type KeyPair,
  type Purpose,
  type Subject,
  makeCertificate,
} from '@flotilla/base/certificate';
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
}

export interface ClusterCertificatesOptions {
  /** The directory must exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly specs: readonly CertificateSpec[];
  /** Ids of further CAs to create, which sign none of the specs. */
  readonly authorities?: readonly string[];
  /** Milliseconds since the epoch. */
  readonly nowMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
const authorityLifeMs = 3650 * dayMs;
const leafLifeMs = 365 * dayMs;
const renewBeforeMs = 30 * dayMs;
/** Clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;

const clusterAuthority = 'ca';

export function certificateFiles(directory: string, id: string): CertificateFiles {
  return { certificate: join(directory, `${id}.crt`), key: join(directory, `${id}.key`) };
}

/** @returns the ids of the certificates that it issued */
export async function ensureClusterCertificates(options: ClusterCertificatesOptions): Promise<readonly string[]> {
  const { directory, clusterName, specs, authorities = [], nowMs } = options;
  const made: string[] = [];
  const filesOf = (id: string): CertificateFiles => certificateFiles(directory, id);
  const validity = (lifeMs: number): Pick<CertificateRequest, 'notBefore' | 'notAfter'> => ({
    notBefore: new Date(nowMs - backdateMs),
    notAfter: new Date(nowMs + lifeMs),
  });
  const save = (id: string, pair: KeyPair): KeyPair => {
    // A crash in between leaves a key that does not fit: seen on the next start, and both are made anew.
    replaceFile(filesOf(id).key, pair.key);
    replaceFile(filesOf(id).certificate, pair.certificate);
    made.push(id);
    return pair;
  };

  const authorityCalled = async (id: string): Promise<KeyPair> => {
    const spec: CertificateSpec = {
      id,
      subject: { commonName: `flotilla-${id} ${clusterName}` },
      purpose: { type: 'authority' },
    };
    // An authority must outlive whatever it signs now.
    return (
      usablePair(filesOf(id), spec, nowMs + leafLifeMs + renewBeforeMs) ??
      save(id, await makeCertificate({ ...spec, ...validity(authorityLifeMs) }))
    );
  };

  for (const id of new Set([
    clusterAuthority,
    ...authorities,
    ...specs.map(({ issuer = clusterAuthority }) => issuer),
  ])) {
    const authority = await authorityCalled(id);
    for (const spec of specs.filter(({ issuer = clusterAuthority }) => issuer === id)) {
      if (usablePair(filesOf(spec.id), spec, nowMs + renewBeforeMs, authority)) continue;
      save(spec.id, await makeCertificate({ ...spec, ...validity(leafLifeMs) }, authority));
    }
  }
  return made;
}

/** The pair on disk if it is whole, fits the spec, lasts beyond `untilMs` and was signed by `issuer`. */
function usablePair(
  files: CertificateFiles,
  spec: CertificateSpec,
  untilMs: number,
  issuer?: KeyPair,
): KeyPair | undefined {
  if (!existsSync(files.certificate) || !existsSync(files.key)) return undefined;
  const pair = { certificate: readFileSync(files.certificate, 'utf8'), key: readFileSync(files.key, 'utf8') };
  const { subject, purpose } = spec;
  const hosts = 'hosts' in purpose ? purpose.hosts : [];
  const authorities = (issuer ?? pair).certificate;
  return isUsableCertificate(pair, { subject, hosts, authorities, untilMs }) ? pair : undefined;
}
