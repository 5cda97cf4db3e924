/**
 * The certificates of a cluster: one CA, and each component's serving and client certificates. They are made on the
 * first start, used again on the next, and renewed when they near their end, do not fit the config any more, or were
 * not signed by the present CA.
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
  /** The id of the authority that signs it, which is made with it. Default: `ca`, the cluster's CA. */
  readonly issuer?: string;
}

/** The places of a cluster's certificates. */
export interface CertificateSet {
  /** The CA's certificate, as a file. */
  readonly authority: string;
  /** The CA's key, as a file that only its owner may read. */
  readonly authorityKey: string;
  /** @throws Error when no such certificate was asked for. */
  files(id: string): CertificateFiles;
  /** The certificate of the authority that signs this one, as a file. @throws Error when no such certificate was asked for. */
  issuerOf(id: string): string;
}

export interface ClusterCertificates extends CertificateSet {
  /** Ids of the certificates that were newly made. */
  readonly made: readonly string[];
}

export interface ClusterCertificatesOptions {
  /** The directory must exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly specs: readonly CertificateSpec[];
  /** Milliseconds since the epoch. */
  readonly nowMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
const authorityLifeMs = 3650 * dayMs;
const leafLifeMs = 365 * dayMs;
const renewBeforeMs = 30 * dayMs;
/** Clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;

export function certificatesIn(directory: string, specs: readonly CertificateSpec[]): CertificateSet {
  const find = (id: string): CertificateSpec => {
    const spec = specs.find((one) => one.id === id);
    if (!spec) throw new Error(`no certificate "${id}" was asked for`);
    return spec;
  };
  return {
    authority: filesIn(directory, 'ca').certificate,
    authorityKey: filesIn(directory, 'ca').key,
    files: (id) => filesIn(directory, find(id).id),
    issuerOf: (id) => filesIn(directory, find(id).issuer ?? clusterAuthority).certificate,
  };
}

const clusterAuthority = 'ca';

function filesIn(directory: string, id: string): CertificateFiles {
  return { certificate: join(directory, `${id}.crt`), key: join(directory, `${id}.key`) };
}

export async function ensureClusterCertificates(options: ClusterCertificatesOptions): Promise<ClusterCertificates> {
  const { directory, clusterName, specs, nowMs } = options;
  const made: string[] = [];
  const filesOf = (id: string): CertificateFiles => filesIn(directory, id);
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

  for (const id of new Set([clusterAuthority, ...specs.map(({ issuer = clusterAuthority }) => issuer)])) {
    const authority = await authorityCalled(id);
    for (const spec of specs.filter(({ issuer = clusterAuthority }) => issuer === id)) {
      if (usablePair(filesOf(spec.id), spec, nowMs + renewBeforeMs, authority)) continue;
      save(spec.id, await makeCertificate({ ...spec, ...validity(leafLifeMs) }, authority));
    }
  }
  return { ...certificatesIn(directory, specs), made };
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
