/**
 * The certificates that a standalone store needs for TLS, made into one directory: a CA, two pairs for each member (for
 * clients, and for the other members), one pair for each client. The CA is used again when it is there, so that members
 * and clients can be added, and pairs renewed, later.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type KeyPair, type Purpose, makeCertificate } from '@flotilla/base/certificate';
import { ownerProblem } from '../state/ownership.ts';
import { replaceFile } from '../state/state-directory.ts';
import { type CertificateFiles, certificateFiles } from './cluster-certificates.ts';

/** A member, and the hostnames and addresses at which it is reachable. */
export interface MemberHosts {
  readonly name: string;
  readonly hosts: readonly string[];
}

export interface StoreCertificatesOptions {
  readonly directory: string;
  readonly members: readonly MemberHosts[];
  /** Common names: with `--client-cert-auth` they are users. */
  readonly clients: readonly string[];
  /** How long certificates live; the CA lives ten times as long. */
  readonly days: number;
  /** Whether existing pairs are replaced. The CA always stays. */
  readonly overwrite: boolean;
  /** Milliseconds since the epoch. */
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
/** Clocks of other machines may be behind. */
const backdateMs = 60 * 60 * 1000;

interface Planned {
  readonly files: CertificateFiles;
  readonly commonName: string;
  readonly purpose: Purpose;
}

/**
 * @throws OperatingError `CERTS_EXIST` if key pairs exist, `CA_UNUSABLE` if the CA can't sign; nothing is written in either case.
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

/** The CA that is there; undefined when none is. It must outlive what it signs. */
function readAuthority(files: CertificateFiles, untilMs: number): KeyPair | undefined {
  const [hasCertificate, hasKey] = [existsSync(files.certificate), existsSync(files.key)];
  if (!hasCertificate && !hasKey) return undefined;
  const remedy = 'move it away to begin with a new CA, and give the new CA to all members and clients';
  const unusable = (why: string): OperatingError =>
    new OperatingError('CA_UNUSABLE', `${files.certificate} ${why}: ${remedy}`);
  if (!hasCertificate || !hasKey) throw unusable(`and ${files.key} belong together, and one of them is missing`);
  // The creator of an authority can sign whatever the members will trust.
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

/** A member that reads a half-replaced pair rejects it, and keeps using its old pair. */
function save({ certificate, key }: CertificateFiles, pair: KeyPair): void {
  replaceFile(key, pair.key);
  replaceFile(certificate, pair.certificate, { mode: 0o644 });
}
