/**
 * Issues the TLS certificates of a standalone store into one directory: a CA, two key pairs for each member (one for
 * serving clients and one for peer connections), and one key pair for each client. An existing CA is reused, so members
 * and clients can be added and key pairs renewed later.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type KeyPair, type Purpose, makeCertificate } from '@flotilla/base/certificate';
import { ownerProblem } from '../state/ownership.ts';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type CertificateFiles, certificateFiles } from './cluster-certificates.ts';

/** A member, and the hostnames and addresses at which it is reachable. */
export interface MemberHosts {
  readonly name: string;
  readonly hosts: readonly string[];
}

export interface StoreCertificatesOptions {
  readonly directory: string;
  readonly members: readonly MemberHosts[];
  /** The common names of the client certificates. With `--client-cert-auth`, the store treats them as user names. */
  readonly clients: readonly string[];
  /** The lifetime of the certificates in days. The CA's lifetime is ten times as long. */
  readonly days: number;
  /** Whether existing key pairs are replaced. The CA is never replaced. */
  readonly overwrite: boolean;
  /** The current time, in milliseconds since the epoch. */
  readonly nowMs: number;
}

export interface StoreCertificates {
  readonly authority: CertificateFiles;
  readonly authorityIsNew: boolean;
  readonly members: readonly {
    readonly name: string;
    readonly server: CertificateFiles;
    readonly peer: CertificateFiles;
  }[];
  readonly clients: readonly ({ readonly name: string } & CertificateFiles)[];
}

/**
 * The common name in all peer certificates. The same CA signs client certificates, so this name distinguishes members
 * from clients (`--peer-cert-allowed-cn`). All members share it, so one can be added without reconfiguring the others.
 */
export const peerName = 'flotilla-member';

const dayMs = 24 * 60 * 60 * 1000;
/** How far a certificate's start time is backdated, because the clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;

interface Planned {
  readonly files: CertificateFiles;
  readonly commonName: string;
  readonly purpose: Purpose;
}

/**
 * Issues the certificates for the store's members and clients, creating the CA if needed. Nothing is written if it
 * throws one of the errors below.
 * @throws OperatingError `CERTS_EXIST` if key pairs exist and `overwrite` is false, or `CA_UNUSABLE` if the existing CA
 *   cannot sign them
 */
export async function makeStoreCertificates(options: StoreCertificatesOptions): Promise<StoreCertificates> {
  const { directory, overwrite, days, nowMs } = options;
  const members = options.members.map(({ name, hosts }) => ({
    name,
    server: plan(directory, `${name}-server`, name, { type: 'server', hosts }),
    peer: plan(directory, `${name}-peer`, peerName, { type: 'peer', hosts }),
  }));
  const clients = options.clients.map((name) => ({
    name,
    pair: plan(directory, `${name}-client`, name, { type: 'client' }),
  }));
  const planned = [...members.flatMap(({ server, peer }) => [server, peer]), ...clients.map(({ pair }) => pair)];
  if (!overwrite) refuseExisting(planned);
  const validity = (lifeDays: number): { readonly notBefore: Date; readonly notAfter: Date } => ({
    notBefore: new Date(nowMs - backdateMs),
    notAfter: new Date(nowMs + lifeDays * dayMs),
  });
  const authorityFiles = certificateFiles(directory, 'ca');
  const present = readAuthority(authorityFiles, nowMs + days * dayMs);
  const authority =
    present ??
    (await makeCertificate({
      subject: { commonName: 'flotilla store CA' },
      purpose: { type: 'authority' },
      ...validity(10 * days),
    }));
  const made = await Promise.all(
    planned.map(async ({ files, commonName, purpose }) => ({
      files,
      pair: await makeCertificate({ subject: { commonName }, purpose, ...validity(days) }, authority),
    })),
  );
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  if (!present) save(authorityFiles, authority);
  for (const { files, pair } of made) save(files, pair);
  return {
    authority: authorityFiles,
    authorityIsNew: !present,
    members: members.map(({ name, server, peer }) => ({ name, server: server.files, peer: peer.files })),
    clients: clients.map(({ name, pair }) => ({ name, ...pair.files })),
  };
}

/** Whether a directory already has a CA. */
export function hasAuthority(directory: string): boolean {
  return existsSync(certificateFiles(directory, 'ca').certificate);
}

function plan(directory: string, id: string, commonName: string, purpose: Purpose): Planned {
  return { files: certificateFiles(directory, id), commonName, purpose };
}

function refuseExisting(planned: readonly Planned[]): void {
  const there = planned.flatMap(({ files }) => [files.certificate, files.key]).filter((file) => existsSync(file));
  if (there.length === 0) return;
  throw new OperatingError(
    'CERTS_EXIST',
    `these files already exist: ${there.join(', ')}. --force reissues them (the CA stays), --dir chooses another directory`,
  );
}

/**
 * Reads the existing CA, or returns undefined if there is none. Throws if the CA is unusable or expires before
 * `untilMs`.
 */
function readAuthority(files: CertificateFiles, untilMs: number): KeyPair | undefined {
  const [hasCertificate, hasKey] = [existsSync(files.certificate), existsSync(files.key)];
  if (!hasCertificate && !hasKey) return undefined;
  const beginAnew = 'to begin with a new CA, and give the new CA to all members and clients';
  const unusable = (why: string): OperatingError =>
    new OperatingError('CA_UNUSABLE', `${files.certificate} ${why}: move it away ${beginAnew}`);
  if (!hasCertificate || !hasKey) {
    const [missing, present] = hasKey ? [files.certificate, files.key] : [files.key, files.certificate];
    throw new OperatingError('CA_UNUSABLE', `${missing} is missing: put it back, or move ${present} away ${beginAnew}`);
  }
  // Reject CA files that belong to another user, because that user could sign certificates that the store members would
  // trust.
  const problem = ownerProblem(files.certificate) ?? ownerProblem(files.key);
  if (problem !== undefined) throw unusable(problem);
  const pair = { certificate: readFileSync(files.certificate, 'utf8'), key: readFileSync(files.key, 'utf8') };
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(pair.certificate);
    if (!certificate.checkPrivateKey(createPrivateKey(pair.key))) throw new Error(`is not for the key in ${files.key}`);
  } catch (error) {
    throw unusable(`can't be used (${errorMessageOf(error)})`);
  }
  if (Date.parse(certificate.validTo) < untilMs)
    throw unusable(`expires on ${certificate.validTo}, before the certificates that it would sign`);
  return pair;
}

/**
 * Writes a key and its certificate. The two writes need not be atomic, because a store member rejects a mismatched pair
 * and keeps using its old one.
 */
function save({ certificate, key }: CertificateFiles, pair: KeyPair): void {
  replaceFile(key, pair.key);
  replaceFile(certificate, pair.certificate, { mode: 0o644 });
}
